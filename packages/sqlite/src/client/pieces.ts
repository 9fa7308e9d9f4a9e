/** Splits a write, or its trial run, into several requests if it is too large for one. */
import { type DiskCalls, KontikiError, type OperationSettings } from 'kontiki'
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import { pieceBytes } from '../engine/pieces.ts'
import { encodeRequest, isRequest } from '../engine/requests.ts'
import type { Runtime } from '../engine/runtime.ts'
import { decodeResponse, encode, errorCodeOf } from '../engine/values.ts'

export function withPieces(calls: DiskCalls, runtime: Runtime, timeoutMs: number): DiskCalls {
  const orInPieces = (
    whole: Promise<Uint8Array>,
    send: typeof proposePieces,
    bytes: Uint8Array,
    settings: OperationSettings = {},
  ): Promise<Uint8Array> => {
    if (bytes.length <= pieceBytes) return whole
    return whole.catch((tooLarge) => {
      if (tooLarge.code !== 'TOO_LARGE' || tooLarge.outcome !== 'notApplied') throw tooLarge
      const pieces = Array.from({ length: Math.ceil(bytes.length / pieceBytes) }, (_, i) =>
        bytes.subarray(i * pieceBytes, (i + 1) * pieceBytes),
      )
      const deadline = Deadline.start(settings, runtime, timeoutMs)
      return send(calls, runtime.newId(), pieces, deadline)
    })
  }
  return {
    propose: (bytes, settings) =>
      orInPieces(calls.propose(bytes, settings), proposePieces, bytes, settings),
    query(bytes, settings) {
      const whole = calls.query(bytes, settings)
      return isRequest(bytes) ? orInPieces(whole, askInPieces, bytes, settings) : whole
    },
  }
}

async function proposePieces(
  calls: DiskCalls,
  id: string,
  pieces: readonly Uint8Array[],
  deadline: Deadline,
): Promise<Uint8Array> {
  // Save the full timeout for the final `join` entry, the only one whose outcome can be unknown.
  const { settings } = deadline
  const discard = (): void => void calls.propose(encode(['join', id, 0])).catch(() => {})
  try {
    for (const piece of pieces) {
      decodeResponse(await calls.propose(encode(['piece', id, piece]), deadline.settings))
    }
  } catch (error) {
    discard()
    if (!(error instanceof KontikiError) || error.outcome === 'notApplied') throw error
    throw new KontikiError(error.code, 'notApplied', 'a large write was not sent completely', error)
  }
  const response = await calls.propose(encode(['join', id, pieces.length]), settings)
  if (errorCodeOf(response) !== null) discard()
  return response
}

/** Sends a large request in pieces. Starts again if they reached different servers. */
async function askInPieces(
  calls: DiskCalls,
  id: string,
  pieces: readonly Uint8Array[],
  deadline: Deadline,
): Promise<Uint8Array> {
  do {
    for (const [position, bytes] of pieces.entries()) {
      const request = encodeRequest({ kind: 'piece', id, position, count: pieces.length, bytes })
      const response = await calls.query(request, deadline.settings)
      if (decodeResponse(response) !== 'incomplete') return response
    }
  } while (!deadline.isOver)
  throw deadline.error('no server has received all pieces of a large trial')
}
