/** Keeps the data of a member from the other users of its host. */
import { chmodSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isWindows } from './system.ts'

const othersBits = 0o007
const othersExecuteBit = 0o001
const othersReadBit = 0o004

/**
 * The entries that hold data, and the lock, which shows at the first start that a file system
 * ignores modes. Other files do not count, because the directory may be a project's own folder.
 */
const privateNames = /^((segment-|snapshot-|lock\.)\d|machines$)/

/**
 * Closes a data directory to other users if they can read its data, as after a copy that has not
 * kept the modes. Returns false if they still can. The group keeps its rights, which Kubernetes
 * sets for `fsGroup`.
 */
export function closeToOthers(path: string): boolean {
  if (!isExposed(path)) return true
  // The root of a volume can belong to another user. Then only its entries can be closed.
  if (!removeOthersRights(path)) {
    for (const name of readdirSync(path)) removeOthersRights(join(path, name))
  }
  return !isExposed(path)
}

function isExposed(path: string): boolean {
  // On Windows, modes do not show which users have access.
  if (isWindows() || (modeOf(path) & othersExecuteBit) === 0) return false
  return readdirSync(path).some((name) => {
    return privateNames.test(name) && (modeOf(join(path, name)) & othersReadBit) !== 0
  })
}

function removeOthersRights(path: string): boolean {
  try {
    chmodSync(path, modeOf(path) & ~othersBits)
    return true
  } catch {
    return false
  }
}

function modeOf(path: string): number {
  return (statSync(path, { throwIfNoEntry: false })?.mode ?? 0) & 0o7777
}
