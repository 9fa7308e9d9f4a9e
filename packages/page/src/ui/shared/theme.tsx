/** The switch between light and dark. */
import { effect, type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'

export function ThemeButton(): JSX.Element {
  return (
    <button type="button" aria-label="Light or dark" onClick={switchTheme}>
      ◐
    </button>
  )
}

/** Follows the system until the viewer chooses. The choice is kept for the next visit. */
function switchTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'
  theme.value = (theme.value ?? system) === 'dark' ? 'light' : 'dark'
  localStorage.setItem('theme', theme.value)
}

const theme: Signal<string | null> = signal(localStorage.getItem('theme'))
effect(() => {
  if (theme.value !== null) document.documentElement.dataset.theme = theme.value
})
