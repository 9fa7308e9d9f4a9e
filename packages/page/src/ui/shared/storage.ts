/** Values that survive a reload. If the browser blocks site data, they last until the reload. */

type Area = 'localStorage' | 'sessionStorage'

const unsaved: Map<string, string> = new Map()

export function load(area: Area, key: string): string | null {
  try {
    return unsaved.get(key) ?? window[area].getItem(key)
  } catch {
    return null
  }
}

export function save(area: Area, key: string, value: string): void {
  try {
    window[area].setItem(key, value)
    unsaved.delete(key)
  } catch {
    unsaved.set(key, value)
  }
}
