/** Judges the files of the state machines on disk, for `kontiki inspect` and `recover`. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { checkStoppedFile, type DatabaseCheck } from '@kontiki/sqlite/internal'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { machinesFolder } from 'kontiki/internal/library'
import type { ReadableDisk } from 'kontiki/internal/ports'
import type { LogIndex, Snapshot } from 'kontiki/internal/raft'
import {
  diskFeature,
  jsonCodec,
  SectionReader,
  SnapshotError,
} from 'kontiki/internal/state-machine'
import { snapshotContent } from 'kontiki/internal/storage'

export interface StoredFiles {
  readonly path: string
  /** The machines that have files, by name. Null for one that is no database, and has no check. */
  readonly machines: ReadonlyMap<string, DatabaseCheck | null>
  /** For each machine whose files the snapshot omits: the entry that those files must contain. */
  readonly needed: ReadonlyMap<string, LogIndex>
}

export function checkFiles(disk: ReadableDisk, snapshot: Snapshot | null): StoredFiles {
  const { path } = disk
  return { path, machines: checkMachines(path), needed: neededFiles(disk, snapshot) }
}

function checkMachines(path: string): StoredFiles['machines'] {
  const root = join(path, machinesFolder)
  const folders = existsSync(root) ? readdirSync(root, { withFileTypes: true }) : []
  return new Map(
    folders
      .filter((one) => !one.isFile() && readdirSync(join(root, one.name)).length > 0)
      .map(({ name }) => [name, checkStoppedFile(join(root, name))]),
  )
}

/** The section of a machine on disk has the name of a guest, the features, and a mark. */
function neededFiles(disk: ReadableDisk, snapshot: Snapshot | null): StoredFiles['needed'] {
  const needed = new Map<string, LogIndex>()
  const reader = new SectionReader(snapshot === null ? [] : snapshotContent(disk, snapshot, crc32))
  try {
    for (let section = 0; !reader.isAtEnd; section++) {
      const head: Uint8Array[] = []
      for (const chunk of reader.section()) if (head.length < 3) head.push(chunk.slice())
      const name = section > 1 ? utf8Decode(head.shift() ?? new Uint8Array()) : 'main'
      const index = markedIndex(head)
      if (name !== null && index > 0) needed.set(name, index)
    }
  } catch (error) {
    // A program that drives the core itself has snapshots without sections.
    if (!(error instanceof SnapshotError)) throw error
  }
  return needed
}

/** Returns 0 for a snapshot that contains the files, and for any other kind of machine. */
function markedIndex(head: readonly Uint8Array[]): LogIndex {
  try {
    const [features, mark] = head.slice(0, 2).map((chunk) => jsonCodec().decode(chunk)) as [
      { names: string[] },
      { index: LogIndex; hasFiles: boolean },
    ]
    return features.names.includes(diskFeature) && !mark.hasFiles ? mark.index : 0
  } catch {
    return 0
  }
}

/** Each kind of doubt outweighs any usual number of the next kind. */
export const weights = { unusable: 1e6, damaged: 1e4, different: 100, unchecked: 1 } as const

interface Doubt {
  readonly line: string
  readonly weight: number
}

function doubt(kind: keyof typeof weights, problem: string): Doubt {
  return { line: `${kind.toUpperCase()}: ${problem}`, weight: weights[kind] }
}

/** Returns the reasons not to take the files of a directory. */
export function doubtsAbout(files: StoredFiles, all: readonly StoredFiles[]): Doubt[] {
  const { path, machines, needed } = files
  return [...new Set([...machines.keys(), ...needed.keys()])].flatMap((name) => {
    const own = machines.get(name)
    const folder = join(path, machinesFolder, name)
    if (own === null) return []
    if (own === undefined) return doubt('unusable', `the files in ${folder} are missing`)
    if (own.kind !== 'whole') return doubt(own.kind, own.problem)
    if (own.index < (needed.get(name) ?? 0)) {
      return doubt('unusable', `the database in ${folder} lacks entry ${needed.get(name)}`)
    }
    return all.flatMap((other) => {
      const check = other.machines.get(name)
      if (check?.kind !== 'whole' || check.index !== own.index || check.sum === own.sum) return []
      const pair = [path, other.path].sort().join(' and ')
      return doubt('different', `${pair} have different rows in the database ${name}`)
    })
  })
}

export function weightOfDoubts(one: StoredFiles, all: readonly StoredFiles[]): number {
  return doubtsAbout(one, all).reduce((sum, { weight }) => sum + weight, 0)
}
