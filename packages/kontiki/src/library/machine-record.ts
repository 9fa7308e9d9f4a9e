/**
 * The file `machine` of a data directory. Its first line names the kind of state machine that the
 * data belongs to, and a server with another kind does not start. Directories of earlier releases
 * have no such file, so their data is examined.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { noBytes, utf8Decode, utf8Encode } from '../base/bytes.ts'
import { ReadOnlyDisk } from '../disk/index.ts'
import { isOtherDefinition, type MachineKind, machineKinds } from '../host/index.ts'
import { MigratingStore } from '../key-value/index.ts'
import type { Migration } from '../member/index.ts'
import type { Disk, ReadableDisk } from '../ports/index.ts'
import { ActiveFeatures, type Features, type Runnable, Runner } from '../state-machine/index.ts'
import { clusterRecordName, diskFailed, StorageError } from '../storage/index.ts'
import { kindOfMachine, storedMachine } from './machine-kind.ts'

const recordName = 'machine'

/** An empty file. Release 0.2.0 opens a directory as a store only if it has this file. */
const storeMarkName = 'store'

/** The headings of a store that was migrated from the key-value machine, or joined such a store. */
const [migratedHere, migratedEarlier] = ['store, migrated', 'store, joined a migrated one'] as const

type Heading = MachineKind | typeof migratedHere | typeof migratedEarlier

const headings: readonly string[] = [...Object.keys(machineKinds), migratedHere, migratedEarlier]

interface Program {
  readonly stateMachine: object
  readonly codecs?: { readonly command?: unknown } | undefined
}

/** Checks and writes the file `machine` of one server. */
export class MachineRecord implements Migration {
  readonly #kind: MachineKind
  /** The commands and queries of a state machine from `defineMachine`. */
  readonly #known: Features | undefined
  /** The state machine itself, if it is a store that can migrate. */
  readonly #store: MigratingStore | null
  /** Whether the program encodes its commands itself. JSON is never a key-value command. */
  readonly #hasOwnCommands: boolean
  #disk: Disk | null = null
  #heading: Heading

  /** `machine` is the program's `stateMachine` with its codecs. */
  constructor(machine: Runnable, { stateMachine, codecs }: Program) {
    this.#kind = kindOfMachine(machine, stateMachine)
    this.#hasOwnCommands = this.#kind === 'stateMachine' && codecs?.command !== undefined
    this.#known = this.#kind === 'defineMachine' ? machine.features?.known : undefined
    const main = machine instanceof Runner && 'store' in machine ? machine.store : stateMachine
    this.#store = main instanceof MigratingStore ? main : null
    this.#heading = this.#kind
  }

  get isMigrated(): boolean {
    return isMigration(this.#heading)
  }

  get isPending(): boolean {
    return this.#store?.isMigrating === true
  }

  /** Throws if the directory has the data of another state machine. Changes no file. */
  check(disk: Disk): void {
    this.#disk = disk
    // A server saves nothing before it has a cluster.
    if (!disk.list().includes(clusterRecordName)) return
    const heading = this.#storedHeading(disk)
    const isMigratable = heading === 'keyValueMachine' || heading === null
    if (this.#store !== null && (isMigratable || isMigration(heading))) {
      this.#heading = isMigratable ? migratedHere : heading
      this.#store.beginAsKeyValue()
    } else if (heading !== null && heading !== this.#kind) {
      throw this.#refusal(disk, machineKinds[isMigration(heading) ? 'store' : heading], heading)
    }
  }

  /** Writes the record, unless it is up to date. Call it before the server participates. */
  save(): void {
    const disk = this.#disk
    if (disk === null) return
    try {
      const needsMark = this.#heading === 'store'
      if (needsMark !== disk.list().includes(storeMarkName)) {
        if (needsMark) disk.create(storeMarkName, noBytes, 0)
        else disk.remove(storeMarkName)
      }
      const bytes = utf8Encode(this.#text)
      if (readRecordText(disk) !== this.#text) disk.create(recordName, bytes, bytes.length)
    } catch (cause) {
      const error = diskFailed(disk.path, 'write', recordName, null, cause)
      // A server must be able to restart on a full disk. Its data is examined again next time.
      const isRestart = disk.list().includes(clusterRecordName)
      if (error.code !== 'FULL' || !isRestart || this.isMigrated) throw error
    }
  }

  join(): void {
    if (this.#store === null) {
      const problem = `this server runs ${machineKinds[this.#kind]}, but its cluster runs the store`
      throw new StorageError('OTHER_MACHINE', `${problem}; use the program of the cluster`)
    }
    this.#heading = migratedEarlier
    this.save()
    this.#store.beginAsKeyValue()
  }

  /** The file's content. It lists the features, so an unchanged program need not scan the data. */
  get #text(): string {
    return `${this.#heading}\n${this.#known ? `${JSON.stringify(this.#known)}\n` : ''}`
  }

  /** Returns the kind of the stored data; null if an earlier release has stored no command. */
  #storedHeading(disk: ReadableDisk): Heading | null {
    if (readRecordText(disk) === this.#text) return this.#heading
    const recorded = readHeading(disk)
    const isMarked = disk.list().includes(storeMarkName)
    if (this.#kind === 'store' && isMigration(recorded)) return recorded
    if (this.#kind === 'store' && recorded === null && isMarked) return 'store'
    const { kind, isMigrated, features } = storedMachine(disk, isMarked || this.#kind === 'store')
    if (this.#known !== undefined && features !== undefined && kind === 'defineMachine') {
      if (isOtherDefinition(features, this.#known)) {
        throw this.#refusal(disk, `another machine, with ${features.names.join(', ')}`, null)
      }
      // Throws if the program is too old.
      new ActiveFeatures(this.#known).restore(features)
    }
    if (recorded === 'stateMachine' && kind === null && !isMarked) return this.#kind
    if (recorded !== null) return recorded
    if (isMigrated === true) return migratedHere
    // A program's own state machine may wrap the key-value machine, or use the same command format.
    if (kind === 'keyValueMachine' && this.#hasOwnCommands && !isMarked) return this.#kind
    return kind ?? (isMarked ? 'store' : null)
  }

  #refusal({ path }: ReadableDisk, stored: string, heading: Heading | null): StorageError {
    const isStore = this.#kind === 'store'
    const canRead = isStore ? heading === 'stateMachine' : heading?.startsWith('store') === false
    const override = isStore
      ? '; if keyValueMachine wrote that data, write the word keyValueMachine into'
      : `; if this machine can read that data, write the word ${this.#kind} into`
    return new StorageError(
      'OTHER_MACHINE',
      `the data directory ${path} has the data of ${stored}, but this server runs ` +
        `${machineKinds[this.#kind]}; nothing was changed; start the program that wrote it, or ` +
        `use an empty directory${canRead ? `${override} ${join(path, recordName)}` : ''}`,
      recordName,
    )
  }
}

function isMigration(heading: string | null): heading is Exclude<Heading, MachineKind> {
  return heading === migratedHere || heading === migratedEarlier
}

function readRecordText(disk: ReadableDisk): string | null {
  return disk.list().includes(recordName) ? (utf8Decode(disk.read(recordName)) ?? '') : null
}

/** Returns the first line of the file `machine`, or null. Throws if it names an unknown kind. */
function readHeading(disk: ReadableDisk): Heading | null {
  const line = readRecordText(disk)?.split('\n', 1)[0]?.trim() ?? null
  if (line === null || headings.includes(line)) return line as Heading | null
  throw new StorageError(
    'CORRUPT',
    `${join(disk.path, recordName)} names no known kind of state machine: it is damaged, or was ` +
      'written by a later version; copy the file from another server of the cluster',
    recordName,
  )
}

/* For the commands that read and create data directories. */

/** Whether a data directory belongs to a store that was never migrated. */
export function hasStore(dataDir: string): boolean {
  return existsSync(join(dataDir, storeMarkName))
}

/** Whether a data directory belongs to a store whose log begins with the key-value machine. */
export function hasMigratedStore(dataDir: string): boolean {
  return isMigration(readHeading(new ReadOnlyDisk(dataDir)))
}

/** Marks a new data directory as that of a store. */
export function markStore(dataDir: string): void {
  writeFileSync(join(dataDir, storeMarkName), '', { mode: 0o600 })
}

/** Whether a store in this directory is, or will be, migrated from an older installation. */
export function isMigratedDirectory(dataDir: string): boolean {
  if (!existsSync(join(dataDir, clusterRecordName))) return false
  const heading = readHeading(new ReadOnlyDisk(dataDir))
  return heading === null ? !hasStore(dataDir) : [migratedHere, 'keyValueMachine'].includes(heading)
}
