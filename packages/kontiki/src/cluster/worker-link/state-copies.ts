/**
 * Sends a worker the state of an in-memory state machine, on which the worker tries its migrations.
 * The worker asks for each frame with a frame of its own, so the holder's event loop stays free.
 */
import { concatBytes } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import type { Connection, ConnectionHandlers } from '../../consensus/ports/index.ts'
import {
  type Runner,
  SectionReader,
  snapshotPause,
  writeSection,
} from '../../consensus/state-machine/index.ts'
import { encodeFrame } from './frames.ts'
import { type HostLink, sendRequest } from './host-link.ts'

const frameBytes = defineLimit('link.frameBytes', 64 * 1024, 64)

/** The first byte of each frame shows whether more frames follow. */
const [last, more] = [Uint8Array.of(0), Uint8Array.of(1)]

/** Sends a state machine's snapshot to a worker, or closes the connection if there is none. */
export function sendState(connection: Connection, machine?: Runner): ConnectionHandlers {
  const frames = framesOf(machine)
  connection.send(encodeFrame(true))
  return {
    frame: () => {
      const next = frames.next()
      if (next.done === true || !connection.send(next.value)) connection.close()
    },
    closed: () => void frames.return(),
  }
}

function* framesOf(machine: Runner | undefined): Generator<Uint8Array, void> {
  if (!machine?.features?.hooks) return
  const pieces: Uint8Array[] = []
  let bytes = 0
  try {
    for (const chunk of writeSection(machine.snapshot())) {
      for (let at = 0; at === 0 || at < chunk.length; at += frameBytes()) {
        pieces.push(new Uint8Array(chunk.subarray(at, at + frameBytes())))
        bytes += chunk.length - at
        if (bytes < frameBytes() && chunk !== snapshotPause) continue
        bytes = 0
        yield concatBytes([more, ...pieces.splice(0)])
      }
    }
    yield concatBytes([last, ...pieces])
  } catch {
    // Ignore the error here: the next regular snapshot fails in the same way, and reports it.
  }
}

/** Fetches a state machine's snapshot from the holder. `done` gets its chunks, or null. */
export function fetchState(
  link: HostLink,
  machine: string,
  done: (chunks: Iterable<Uint8Array> | null) => void,
): Pick<Connection, 'close'> {
  const pieces: Uint8Array[] = []
  let isComplete = false
  const connection = sendRequest(
    link,
    { kind: 'state', machine },
    {
      opened: () => connection.send(more),
      frame: (bytes) => {
        pieces.push(new Uint8Array(bytes.subarray(1)))
        isComplete = bytes[0] === last[0]
        if (isComplete) done(new SectionReader(pieces).section())
        else connection.send(more)
      },
      closed: () => isComplete || done(null),
    },
  )
  return connection
}
