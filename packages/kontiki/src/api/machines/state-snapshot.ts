/**
 * The default snapshot of `defineMachine`. Commands change the state in place, so they must wait
 * while the state is encoded. Encoding takes several steps, but never waits for the disk.
 */
import { bytesEqual } from '../../base/bytes.ts'
import type { Steps } from '../../base/steps.ts'
import { firstChunkOf, jsonCodec, snapshotPause } from '../../consensus/state-machine/index.ts'
import { encodeGraph } from './state-graph.ts'
import { encodeTree } from './state-tree.ts'

/**
 * The first chunk of a snapshot in format 2. It looks like a list of active features, so a release
 * that lacks this format sees an unknown feature, and stops with `PROGRAM_OUTDATED`.
 */
const graphFormatMarker = jsonCodec().encode({ version: 1, names: ['snapshot format 2'] })

interface EncodedState {
  readonly isGraph: boolean
  readonly chunks: readonly Uint8Array[]
}

function* encodeState(state: unknown): Steps<EncodedState> {
  const tree = yield* encodeTree(state)
  return { isGraph: tree === null, chunks: tree ?? (yield* encodeGraph(state)) }
}

/** Encodes a state in steps. Either the snapshot's reader or a waiting command drives them. */
export class StateEncoding {
  readonly #steps: Steps<EncodedState>
  readonly #onEnd: () => void
  #outcome: EncodedState | { readonly error: unknown } | null = null

  /** `ended` is called when the state may change again. */
  constructor(state: unknown, ended: () => void) {
    this.#steps = encodeState(state)
    this.#onEnd = ended
  }

  /** Runs the remaining steps. An encoding error is thrown by `chunks`, not here. */
  *complete(): Steps<void> {
    while (this.#step() === null) yield
  }

  /** Returns the snapshot. `active` is the chunk with the active features. */
  *chunks(active: Uint8Array): Generator<Uint8Array> {
    let outcome = this.#step()
    for (; outcome === null; outcome = this.#step()) yield snapshotPause
    if ('error' in outcome) throw outcome.error
    if (outcome.isGraph) yield graphFormatMarker
    yield active
    yield* outcome.chunks
  }

  #step(): EncodedState | { readonly error: unknown } | null {
    if (this.#outcome !== null) return this.#outcome
    try {
      this.#outcome = this.#steps.next().value ?? null
    } catch (error) {
      this.#outcome = { error }
    }
    if (this.#outcome !== null) this.#onEnd()
    return this.#outcome
  }
}

/**
 * Splits a snapshot of `defineMachine` into its features and its state. `counted` gets
 * the total bytes of the state's chunks while they are read.
 */
export function splitSnapshot(
  all: Iterable<Uint8Array>,
  counted: (bytes: number) => void = () => {},
): Pick<EncodedState, 'isGraph'> & {
  readonly active: Uint8Array
  readonly rest: Iterable<Uint8Array>
} {
  const iterator = all[Symbol.iterator]()
  const first = firstChunkOf(iterator)
  const isGraph = bytesEqual(first, graphFormatMarker)
  const active = isGraph ? firstChunkOf(iterator) : first
  let bytes = 0
  const next = (): IteratorResult<Uint8Array> => {
    const result = iterator.next()
    bytes += result.value?.length ?? 0
    counted(bytes)
    return result
  }
  return { isGraph, active, rest: { [Symbol.iterator]: () => ({ next }) } }
}
