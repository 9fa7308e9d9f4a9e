/**
 * The size of a state machine in memory, for the status of its member: the length of its snapshot.
 * Commands wait while a state is encoded. So only a small state is encoded for the status. For a
 * large state, the status has the size of its last snapshot.
 */
import { type ByteMachine, snapshotPause } from '../../consensus/state-machine/index.ts'

/** A state is small if its encoding takes at most this many bytes and steps (of 1 to 2 ms). */
const smallStateBytesMax = 256 * 1024
const smallStateStepsMax = 4

/** The cost added to each command's length. A state is remeasured when the sum reaches its size. */
const commandOverheadBytes = 1024

/**
 * Returns the same state machine, whose `describe` also has `stateBytes` for a small state, or
 * `snapshotBytes` for a large state that has had a snapshot.
 */
export function withStateSize(machine: ByteMachine): ByteMachine {
  const { applyInSteps, restoreInSteps } = machine
  let size: { readonly stateBytes?: number; readonly snapshotBytes?: number } = { stateBytes: 0 }
  let paidBytes = 0
  const paying = (command: Uint8Array): Uint8Array => {
    paidBytes += commandOverheadBytes + command.length
    return command
  }
  const counted = (chunks: Iterable<Uint8Array>): Iterable<Uint8Array> => {
    return countBytes(chunks, (bytes) => {
      size = bytes > smallStateBytesMax ? { snapshotBytes: bytes } : { stateBytes: bytes }
    })
  }
  return {
    ...machine,
    apply: (command, context) => machine.apply(paying(command), context),
    ...(applyInSteps && {
      applyInSteps: (command, context) => applyInSteps(paying(command), context),
    }),
    snapshot: () => counted(machine.snapshot()),
    restore: (chunks) => machine.restore(counted(chunks)),
    ...(restoreInSteps && { restoreInSteps: (chunks) => restoreInSteps(counted(chunks)) }),
    describe: () => {
      if (paidBytes >= (size.stateBytes ?? Infinity)) {
        size = measureStateIfSmall(machine)
        paidBytes = 0
      }
      return { ...machine.describe?.(), ...size }
    },
  }
}

/** Wraps an iterable of chunks, and passes their total size to `done`. Iteration can be resumed. */
function countBytes(chunks: Iterable<Uint8Array>, done: (bytes: number) => void) {
  const source = chunks[Symbol.iterator]()
  let bytes = 0
  const next = (): IteratorResult<Uint8Array> => {
    const result = source.next()
    if (result.done === true) done(bytes)
    else bytes += result.value?.length ?? 0
    return result
  }
  const iterator = { next, ...(source.return && { return: source.return.bind(source) }) }
  return { [Symbol.iterator]: () => iterator }
}

function measureStateIfSmall(machine: ByteMachine): { readonly stateBytes?: number } {
  let [stateBytes, steps] = [0, 0]
  try {
    for (const chunk of machine.snapshot()) {
      stateBytes += chunk.length
      steps += Number(chunk === snapshotPause)
      if (stateBytes > smallStateBytesMax || steps > smallStateStepsMax) return {}
    }
    return { stateBytes }
  } catch {
    // The next real snapshot reports why the state cannot be encoded.
    return {}
  }
}
