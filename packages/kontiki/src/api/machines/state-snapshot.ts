/** The default snapshot of `defineMachine`. Encoding takes several steps, and waits for no disk. */
import { bytesEqual } from '../../base/bytes.ts'
import type { Steps } from '../../base/steps.ts'
import { firstChunkOf, jsonCodec, snapshotPause } from '../../consensus/state-machine/index.ts'
import { encodeGraph } from './state-graph.ts'
import type { StateImage } from './state-image.ts'
import { encodeTree, needsGraphFormatError } from './state-tree.ts'

/**
 * The first chunk of a snapshot in format 2. It looks like a list of active features, so a release
 * that lacks this format sees an unknown feature, and stops with `PROGRAM_OUTDATED`.
 */
const graphFormatMarker = jsonCodec().encode({ version: 1, names: ['snapshot format 2'] })

export interface EncodedState {
  readonly isGraph: boolean
  readonly chunks: readonly Uint8Array[]
}

/** Encodes a state in format 1 if that restores it exactly. Throws if it exceeds `bytesMax`. */
export function* encodeState(image: StateImage, bytesMax: number = Infinity): Steps<EncodedState> {
  try {
    return { isGraph: false, chunks: yield* collect(encodeTree(image), bytesMax) }
  } catch (error) {
    if (error !== needsGraphFormatError) throw error
    return { isGraph: true, chunks: yield* collect(encodeGraph(image), bytesMax) }
  }
}

function* collect(chunks: Iterable<Uint8Array>, bytesMax: number): Steps<Uint8Array[]> {
  const all: Uint8Array[] = []
  let bytes = 0
  for (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > bytesMax) throw new RangeError(`the state has more than ${bytesMax} bytes`)
    if (all.length > 0) yield
    if (chunk.length > 0) all.push(chunk)
  }
  return all
}

/** Returns the snapshot, with a pause for each step of `encoding`. `header` has the features. */
export function* snapshotChunks(
  header: Uint8Array,
  encoding: Steps<EncodedState>,
): Generator<Uint8Array> {
  let step: IteratorResult<void, EncodedState>
  try {
    for (step = encoding.next(); step.done !== true; step = encoding.next()) yield snapshotPause
  } finally {
    // The reader may have abandoned the snapshot.
    encoding.return(undefined as never)
  }
  if (step.value.isGraph) yield graphFormatMarker
  yield header
  yield* step.value.chunks
}

/** Splits a snapshot of `defineMachine` into its features and its state. */
export function splitSnapshot(all: Iterable<Uint8Array>): Pick<EncodedState, 'isGraph'> & {
  readonly active: Uint8Array
  readonly rest: Iterable<Uint8Array>
} {
  const iterator = all[Symbol.iterator]()
  const first = firstChunkOf(iterator)
  const isGraph = bytesEqual(first, graphFormatMarker)
  const active = isGraph ? firstChunkOf(iterator) : first
  // Without `return`, a loop that ends early leaves the remaining chunks to the caller.
  return { isGraph, active, rest: { [Symbol.iterator]: () => ({ next: () => iterator.next() }) } }
}
