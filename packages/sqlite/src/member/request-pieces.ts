/** Collects the pieces of large requests in a server's memory. */
import { pieceBytes, piecesMax } from '../engine/pieces.ts'
import {
  decodeRequest,
  isRequest,
  type PieceRequest,
  type WholeRequest,
} from '../engine/requests.ts'
import type { Runtime } from '../engine/runtime.ts'
import { malformed } from '../engine/values.ts'

const requestsMax = 4
/** Pieces are kept this long even when complete: a client resends the last during a long trial. */
const retentionMs = 60_000

export class RequestPieces {
  readonly #requests = new Map<string, Uint8Array[]>()

  /** Returns the whole request; null while a piece is missing. */
  add({ id, position, count, bytes }: PieceRequest, runtime: Runtime): WholeRequest | null {
    if (count > piecesMax || position >= count || bytes.length > pieceBytes) throw malformed()
    if (position === 0 && !this.#requests.has(id)) this.#begin(id, runtime)
    const pieces = this.#requests.get(id) ?? []
    if (position === pieces.length) pieces.push(bytes)
    if (pieces.length !== count) return null
    const whole = Buffer.concat(pieces)
    const request = isRequest(whole) ? decodeRequest(whole) : null
    if (request === null || request.kind === 'piece') throw malformed()
    return request
  }

  #begin(id: string, runtime: Runtime): void {
    const [oldest = ''] = this.#requests.keys()
    if (this.#requests.size === requestsMax) this.#requests.delete(oldest)
    this.#requests.set(id, [])
    runtime.after(retentionMs, () => this.#requests.delete(id), true)
  }
}
