/** Values that survive a reload. If the browser blocks site data, they last until the reload. */

type StorageArea = 'localStorage' | 'sessionStorage'

const unsavedValues: Map<string, string> = new Map()

export function load(area: StorageArea, key: string): string | null {
  try {
    return unsavedValues.get(key) ?? window[area].getItem(key)
  } catch {
    return null
  }
}

export function save(area: StorageArea, key: string, value: string): void {
  try {
    window[area].setItem(key, value)
    unsavedValues.delete(key)
  } catch {
    unsavedValues.set(key, value)
  }
}
