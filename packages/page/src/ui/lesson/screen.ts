/** The size of the screen, for the parts whose content depends on it. */
import { type Signal, signal } from '@preact/signals'

const smallScreenQuery = matchMedia('(max-width: 900px), (max-height: 500px)')

/** Whether the screen shows one part of the page at a time. style.css has the same condition. */
export const isSmallScreen: Signal<boolean> = signal(smallScreenQuery.matches)

smallScreenQuery.addEventListener('change', () => {
  isSmallScreen.value = smallScreenQuery.matches
})
