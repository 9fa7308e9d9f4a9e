/** The switch between light and dark. */
import { effect, type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { load, save } from './storage.ts'

export function ThemeButton(): JSX.Element {
  return (
    <button type="button" aria-label="Light or dark" onClick={switchTheme}>
      ◐
    </button>
  )
}

/** Toggles the theme, and stores the choice for the next visit. The default is the system's. */
function switchTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'
  theme.value = (theme.value ?? system) === 'dark' ? 'light' : 'dark'
  save('localStorage', 'theme', theme.value)
}

const theme: Signal<string | null> = signal(load('localStorage', 'theme'))
effect(() => {
  if (theme.value !== null) document.documentElement.dataset.theme = theme.value
})
