/** Damages single files of a simulated data directory, in ways that a server can notice. */
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { type Inspection, inspectDirectory } from 'kontiki/internal/consensus/storage/index.js'
import type { SimDisk } from '../disk/disk.ts'
import { type SectorFile, sectorBytes } from '../disk/files.ts'
import { DiskSession } from '../disk/session.ts'
import type { WorldServer } from './server.ts'

export type FileDamage = 'flipped' | 'cut' | 'lost' | 'zeroed' | 'garbled'

export const logFiles: RegExp = /^(segment-\d+\.log|snapshot-\d+\.snap)$/

/** The metadata files to damage. Their backups are spared, as losing both needs an operator. */
export const metadataFiles: RegExp = /^(identity\.json|cluster\.json|terms\.json|starts|committed)$/

/** Damages a random file that matches `names`. Returns a description, or null if none fits. */
export function damageFile(
  disk: SimDisk,
  names: RegExp,
  how: FileDamage,
  random: Random,
): string | null {
  const found = [...disk.files].filter(([name, { size }]) => names.test(name) && size > 0)
  if (found.length === 0) return null
  const [name, file] = random.pick(found)
  if ((how === 'lost' || how === 'cut') && isLossUndetectable(disk, name, file)) return null
  if (how === 'lost') disk.files.delete(name)
  else if (how === 'cut') file.cut(random.pick([0, random.integer(0, file.size - 1)]))
  else {
    const end = name.endsWith('.log') ? Math.min(bytesBeforeLastFrames(file), file.size) : file.size
    const at = random.integer(0, end - 1)
    if (how === 'flipped') file.flipBit(at, random.integer(0, 7))
    else damageBlock(file, at, how, random, end)
  }
  return `${name} is ${how}`
}

/** Overwrites the sector or the page that contains `position`, but no byte from `end` on. */
export function damageBlock(
  file: SectorFile,
  position: number,
  how: 'zeroed' | 'garbled',
  random: Random,
  end: number = file.size,
): void {
  const size = random.pick([sectorBytes, 8 * sectorBytes])
  const from = position - (position % size)
  for (const [at, byte] of [...file.read(from, Math.min(from + size, end))].entries()) {
    const flips = how === 'zeroed' ? byte : random.integer(0, 255)
    for (let bit = 0; bit < 8; bit++) if ((flips >> bit) & 1) file.flipBit(from + at, bit)
  }
}

/**
 * Returns the size of a segment without its last two frames. Damage to those frames looks like a
 * write torn by a crash, because only a later write proves that a frame was durable.
 */
function bytesBeforeLastFrames(segment: SectorFile): number {
  const starts = [sectorBytes, sectorBytes]
  for (let at = sectorBytes; at < segment.size; at += sectorBytes) {
    if (frameMarkAt(segment, at) === 'frame') starts.push(at)
  }
  return starts.at(-2) as number
}

/** Whether a segment is so new that its loss is undetectable: no other segment refers to it. */
function isLossUndetectable(disk: SimDisk, name: string, segment: SectorFile): boolean {
  if (!name.endsWith('.log')) return false
  const before = disk.files.get(
    name.replace(/\d+/, (n) => `${Number(n) - 1}`.padStart(n.length, '0')),
  )
  if (before === undefined || frameMarkAt(segment, sectorBytes) !== 'frame') return false
  for (let at = sectorBytes; at < before.size; at += sectorBytes) {
    if (frameMarkAt(before, at) === 'continued') return false
  }
  return true
}

function frameMarkAt(segment: SectorFile, at: number): 'frame' | 'continued' | null {
  const head = String.fromCharCode(...segment.read(at, at + 5))
  if (head === 'KTKM\x01') return 'frame'
  return head === 'KTKM\x03' ? 'continued' : null
}

/** Reads a directory without changing it, even while a fault keeps its server from reading it. */
export function inspectDisk(disk: SimDisk): Inspection {
  const { isUnreadable } = disk
  disk.isUnreadable = false
  const inspection = inspectDirectory(new DiskSession(disk, () => {}), crc32)
  disk.isUnreadable = isUnreadable
  return inspection
}

/** Describes what a server still has to repair; null if nothing. */
export function pendingRepairOf({ running, disk }: WorldServer): string | null {
  return running?.host.member.status().cluster?.repairs?.pending ?? describeDiskDamage(disk)
}

/** Describes the first damaged or missing file of a directory; null if all are intact. */
function describeDiskDamage(disk: SimDisk): string | null {
  const { segments: _, ...parts } = inspectDisk(disk)
  const problem = Object.values(parts).find((part) => part.problem !== null)?.problem
  const isLacking = [parts.identity, parts.cluster, parts.terms].some(({ value }) => value === null)
  return problem?.message ?? (isLacking ? 'a small file is missing' : null)
}
