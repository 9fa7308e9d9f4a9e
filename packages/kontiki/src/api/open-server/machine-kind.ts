/**
 * Detects the kind of a state machine, both in a program and in a data directory. Applying a log to
 * another kind of state machine would lose the state.
 *
 * The check cannot look into a program's own codec. So if a directory has no file `machine`, a
 * `stateMachine` with its own codec also opens data that looks like that of `keyValueMachine`.
 */

import { bytesEqual, noBytes } from '../../base/bytes.ts'
import {
  decodeKvCommand,
  migrationCommand,
  readKvSnapshot,
} from '../../cluster/first-release/index.ts'
import { kindOfDefinition, kindOfServer, type MachineKind } from '../../cluster/host/index.ts'
import type { StoreFormats } from '../../cluster/member/index.ts'
import type { ReadableDisk } from '../../consensus/ports/index.ts'
import {
  decodeSessionCommand,
  diskFeature,
  type Features,
  jsonCodec,
  type Runnable,
  SectionReader,
} from '../../consensus/state-machine/index.ts'
import { inspectDirectory, snapshotContent } from '../../consensus/storage/index.ts'
import { format2Feature } from '../machines/index.ts'
import { crc32 } from '../settings/index.ts'

/** Returns the kind of a state machine. */
export function kindOfMachine(machine: Runnable): MachineKind {
  const { features } = machine
  if (features !== undefined) return kindOfServer({ machine: machine.describe?.() ?? {}, features })
  return 'stateMachine'
}

/** What the log and the snapshot of a directory show about their state machine. */
interface StoredMachine {
  /** Null if there is no command and no snapshot, or if they are damaged. */
  readonly kind: MachineKind | null
  /** Whether the log contains the migration from the key-value state machine. */
  readonly isMigrated?: boolean
  /** For a `defineMachine`: the active features in the snapshot, or else the first in the log. */
  readonly features?: Features
}

/**
 * Detects which kind of state machine wrote a directory, without changing it. Only a store has the
 * `formats` that recognize the store's data. For other programs, that data is of kind
 * `stateMachine`, and only the directory's files show that it belongs to a store.
 */
export function storedMachine(disk: ReadableDisk, formats?: StoreFormats): StoredMachine {
  const { log, snapshot } = inspectDirectory(disk, crc32)
  const commands: Uint8Array[] = []
  const activated: Features[] = []
  for (const { kind, command } of log.value?.entries ?? []) {
    const session = kind === 'session' ? decodeSessionCommand(command) : null
    if (kind === 'command') commands.push(command)
    else if (session?.kind === 'request') commands.push(session.command)
    else if (session?.kind === 'activate') activated.push(session.features)
  }
  if (commands.some((command) => bytesEqual(command, migrationCommand))) {
    return { kind: 'store', isMigrated: true }
  }
  const point = snapshot.value
  const read = <Result>(use: (chunks: Iterable<Uint8Array>) => Result): Result | null => {
    return point && readMachineSection(snapshotContent(disk, point, crc32), use)
  }
  const features = read(featuresIn) ?? activated.find(isFromDefinedMachine)
  if (features !== undefined) return { kind: kindOfDefinition(features), features }
  if (point !== null) {
    if (read(countKeyValues) !== null) return { kind: 'keyValueMachine' }
    return { kind: formats && read(formats.readSnapshot) ? 'store' : 'stateMachine' }
  }
  if (commands.length === 0) return { kind: null }
  // Decide by majority, because the log can also contain invalid commands that clients have sent.
  const areMost = (test: (command: Uint8Array) => unknown): boolean => {
    return 2 * commands.filter(test).length > commands.length
  }
  if (areMost(decodeKvCommand)) return { kind: 'keyValueMachine' }
  return { kind: formats && areMost(formats.isCommand) ? 'store' : 'stateMachine' }
}

/** Passes the state machine's part of a snapshot to `use`. Returns null if that throws. */
export function readMachineSection<Result>(
  content: Iterable<Uint8Array>,
  use: (chunks: Iterable<Uint8Array>) => Result,
): Result | null {
  const pieces = content[Symbol.iterator]()
  try {
    const reader = new SectionReader({ [Symbol.iterator]: () => pieces })
    for (const _sessions of reader.section());
    return use(reader.section())
  } catch {
    return null
  } finally {
    pieces.return?.()
  }
}

function countKeyValues(chunks: Iterable<Uint8Array>): number {
  let count = 0
  for (const _ of readKvSnapshot(chunks)) count += 1
  return count
}

/** Returns the features in the first or second chunk of a `defineMachine` snapshot, or null. */
function featuresIn([first = noBytes, second = noBytes]: Iterable<Uint8Array>): Features | null {
  const decode = (chunk: Uint8Array) => jsonCodec<Features>().decode(chunk)
  const found = [first, second].find((chunk) =>
    falseIfThrows(() => isFromDefinedMachine(decode(chunk))),
  )
  return found === undefined ? null : decode(found)
}

function isFromDefinedMachine({ names }: Features): boolean {
  if (names.includes(diskFeature)) return true
  if (names.includes(format2Feature)) return true
  return names.length > 0 && names.every((name) => /^(commands|queries)\./.test(name))
}

function falseIfThrows(test: () => boolean): boolean {
  try {
    return test()
  } catch {
    return false
  }
}
