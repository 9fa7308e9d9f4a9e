/**
 * A state as text, for the entry that activates a version. The log must contain the initial state
 * of each version, because a later program no longer has it.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { finish, Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import { LocalFailure, snapshotPause } from '../../consensus/state-machine/index.ts'
import { decodeGraph } from './state-graph.ts'
import { StateImage } from './state-image.ts'
import { encodeState, splitSnapshot } from './state-snapshot.ts'
import { decodeTree } from './state-tree.ts'

/** The functions with which a definition replaces the default snapshot. */
interface SnapshotFunctions {
  snapshot?: ((state: never) => Iterable<Uint8Array>) | undefined
  restore?: ((chunks: Iterable<Uint8Array>) => unknown) | undefined
}

/** Stands in for an encoded state that is too large, or that no snapshot can contain. */
export const unrecordedState = ''

/** A larger state is not recorded, because encoding it blocks the event loop. */
const encodedBytesMax = 16 * 1024 * 1024

/** The migration of a larger state is tried only once, because comparing the results blocks too. */
const twiceTriedBytesMax = 4 * 1024 * 1024

/** The size limit of a compressed initial state. The log, snapshots and the status contain it. */
const compressedBytesMax = 256 * 1024

interface EncodedState {
  readonly format: string
  /** The chunks of the snapshot, each preceded by its length. */
  readonly bytes: Uint8Array
}

/** Encodes a state as compressed text. Returns {@link unrecordedState} if that is not possible. */
export function recordState(state: unknown, functions: SnapshotFunctions): string {
  const encoded = encodeSmallState(state, functions)
  if (encoded === null) return unrecordedState
  const compressed = deflateRawSync(encoded.bytes)
  if (compressed.length > compressedBytesMax) return unrecordedState
  return `${encoded.format}:${compressed.toString('base64')}`
}

/** Decodes the result of `recordState` into a new copy of the state. */
export function decodeRecordedState(record: string, functions: SnapshotFunctions): unknown {
  const [format = '', text = ''] = record.split(':')
  return decode({ format, bytes: inflateRawSync(Buffer.from(text, 'base64')) }, functions)
}

/** Creates copies of the state as of one moment. Later commands do not affect them. */
export interface StateCopies {
  readonly isSmall: boolean
  copy(): Steps<unknown>
}

/** Takes a snapshot of a state machine into memory. Returns null if that is not possible. */
export function* copyToMemory(
  machine: { snapshot(): Iterable<Uint8Array> },
  { restore }: SnapshotFunctions,
): Steps<StateCopies | null> {
  const chunks: Uint8Array[] = []
  const pace = new Pace()
  try {
    for (const chunk of machine.snapshot()) {
      if (chunk !== snapshotPause) chunks.push(new Uint8Array(chunk))
      if (chunk === snapshotPause || pace.spend(1 + workOfBytes(chunk.length))) yield
    }
  } catch {
    // Ignore the error: the next regular snapshot fails in the same way, and reports it.
    return null
  }
  const isSmall = chunks.reduce((sum, { length }) => sum + length, 0) <= twiceTriedBytesMax
  return {
    isSmall,
    *copy() {
      // Clone the chunks of a small state: it is restored twice, and `restore` may keep them.
      const { isGraph, rest } = splitSnapshot(isSmall ? chunks.map((one) => one.slice()) : chunks)
      if (isGraph) return yield* decodeGraph(rest)
      return restore === undefined ? yield* decodeTree(rest) : restore(rest)
    },
  }
}

/** Throws if no snapshot can contain the state. */
export function* checkEncodable(state: unknown, { snapshot }: SnapshotFunctions): Steps<void> {
  if (snapshot === undefined) {
    yield* encodeState(new StateImage(state))
    return
  }
  const pace = new Pace()
  for (const { length } of snapshot(state as never)) if (pace.spend(1 + workOfBytes(length))) yield
}

/** Whether two small states encode differently. False with a custom snapshot, as it may vary. */
export function areDifferent(one: unknown, other: unknown, functions: SnapshotFunctions): boolean {
  if (functions.snapshot !== undefined) return false
  const [first, second] = [one, other].map((state) => encodeSmallState(state, functions)?.bytes)
  return first !== undefined && second !== undefined && Buffer.compare(first, second) !== 0
}

function encodeSmallState(state: unknown, { snapshot }: SnapshotFunctions): EncodedState | null {
  try {
    if (snapshot !== undefined) return joinChunks('own', snapshot(state as never))
    const { isGraph, chunks } = finish(encodeState(new StateImage(state), encodedBytesMax))
    return joinChunks(isGraph ? 'graph' : 'tree', chunks)
  } catch {
    // Ignore the error: if the state cannot be encoded, the next regular snapshot reports it.
    return null
  }
}

function joinChunks(format: string, chunks: Iterable<Uint8Array>): EncodedState | null {
  const writer = new ByteWriter()
  for (const chunk of chunks) {
    if (writer.length + chunk.length > encodedBytesMax) return null
    if (chunk !== snapshotPause) writer.bytes(chunk)
  }
  return { format, bytes: writer.finish() }
}

function decode({ format, bytes }: EncodedState, { restore }: SnapshotFunctions): unknown {
  const chunks: Uint8Array[] = []
  for (const reader = new ByteReader(bytes); reader.remaining > 0 && !reader.hasFailed; ) {
    chunks.push(reader.bytes())
  }
  if (format === 'tree') return finish(decodeTree(chunks))
  if (format === 'graph') return finish(decodeGraph(chunks))
  if (restore !== undefined) return restore(chunks.values())
  throw new LocalFailure('the log has a state that needs the function restore of defineMachine')
}
