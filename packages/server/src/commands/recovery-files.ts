/** Checks the files of on-disk state machines, for `kontiki inspect` and `kontiki recover`. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { checkStoppedFile, type DatabaseCheck } from '@kontiki/sqlite/internal'
import { machinesFolder } from 'kontiki/internal/cluster/member/index.js'
import type { ReadableDisk } from 'kontiki/internal/consensus/ports/index.js'
import type { Entry, LogIndex, Snapshot } from 'kontiki/internal/consensus/raft/index.js'
import { comparedSeedBytes } from 'kontiki/internal/consensus/state-machine/index.js'
import { type Inspection, snapshotContent } from 'kontiki/internal/consensus/storage/index.js'
import { diskSections, type FileMark } from './disk-sections.ts'

export interface StoredFiles {
  readonly path: string
  /** The check result of each state machine with files, by name; null if it is not a database. */
  readonly machines: ReadonlyMap<string, DatabaseCheck | null>
  /** By state machine, if the snapshot omits its files: the last entry those files must contain. */
  readonly needed: ReadonlyMap<string, FileMark>
  /** The directory's log. Absent if it is damaged or being rebuilt, and so may lack entries. */
  readonly intactLog?: Log | undefined
}

interface Log {
  /** The entries after the snapshot. */
  readonly entries: readonly Entry[]
  readonly lastIndex: LogIndex
}

export function checkFiles(
  disk: ReadableDisk,
  { snapshot, log }: Inspection,
  isBeingRebuilt: boolean,
): StoredFiles {
  const { path } = disk
  const intactLog =
    isBeingRebuilt || snapshot.problem !== null ? undefined : (log.value ?? undefined)
  return {
    path,
    machines: checkMachines(path),
    needed: neededFiles(disk, snapshot.value),
    intactLog,
  }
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

/** Returns the files that a snapshot needs, but does not contain. */
function neededFiles(disk: ReadableDisk, snapshot: Snapshot | null): StoredFiles['needed'] {
  const needed = new Map<string, FileMark>()
  const content = snapshot === null ? [] : snapshotContent(disk, snapshot, crc32)
  for (const { name, mark } of diskSections(content)) {
    if (!mark.hasFiles && mark.index > 0) needed.set(name, mark)
  }
  return needed
}

/** The severity of each kind of problem. One problem outweighs many of the next lower kind. */
export const problemWeights = { unusable: 1e6, damaged: 1e4, different: 100, unchecked: 1 } as const

interface FileProblem {
  readonly line: string
  readonly weight: number
}

function fileProblem(kind: keyof typeof problemWeights, problem: string): FileProblem {
  return { line: `${kind.toUpperCase()}: ${problem}`, weight: problemWeights[kind] }
}

/** Returns the problems that make the files of a directory unsuitable for a recovery. */
export function problemsOfFiles(files: StoredFiles, all: readonly StoredFiles[]): FileProblem[] {
  const { path, machines, needed } = files
  // Compare the files with every directory's log, since a recovery can take entries from any.
  const logs = [files, ...all].map(({ intactLog }) => intactLog)
  return [...new Set([...machines.keys(), ...needed.keys()])].flatMap((name) => {
    const own = machines.get(name)
    const folder = join(path, machinesFolder, name)
    if (own === null) return []
    if (own === undefined) return fileProblem('unusable', `the files in ${folder} are missing`)
    if (own.kind !== 'intact') return fileProblem(own.kind, own.problem)
    const mark = needed.get(name)
    if (own.index < (mark?.index ?? 0)) {
      return fileProblem('unusable', `the database in ${folder} lacks entry ${mark?.index}`)
    }
    const mismatches = logs.map((log) => (log === undefined ? null : logMismatchOf(own, mark, log)))
    if (!mismatches.includes(null)) {
      return fileProblem('unusable', `the database in ${folder} ${mismatches[0]}`)
    }
    return all.flatMap((other) => {
      const check = other.machines.get(name)
      if (check?.kind !== 'intact' || check.index !== own.index || check.sum === own.sum) return []
      const pair = [path, other.path].sort().join(' and ')
      return fileProblem('different', `${pair} have different rows in the database ${name}`)
    })
  })
}

/** Returns why a server would refuse to open a database with this log; null if the two match. */
function logMismatchOf(
  { index, seed }: Extract<DatabaseCheck, { kind: 'intact' }>,
  mark: FileMark | undefined,
  { entries, lastIndex }: Log,
): string | null {
  if (index > lastIndex) {
    const cause = 'the directory may have been copied while its server ran'
    return `has entry ${index}, but the log ends with entry ${lastIndex}: ${cause}`
  }
  const command = entries[index - (entries[0]?.index ?? 0)]?.command
  const logged = index === mark?.index ? mark.seed : command
  const compared = Buffer.from(seed.subarray(0, comparedSeedBytes))
  if (logged === undefined || Buffer.from(logged).includes(compared)) return null
  return `is that of another cluster: entry ${index} differs in the log`
}

export function weightOfProblems(one: StoredFiles, all: readonly StoredFiles[]): number {
  return problemsOfFiles(one, all).reduce((sum, { weight }) => sum + weight, 0)
}
