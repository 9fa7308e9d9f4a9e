/**
 * Keeps the answer to a transaction's statement while it may be too large for the network. A client
 * that gets `TOO_LARGE` in its place then fetches it piece by piece.
 */
import { pieceBytes } from '../engine/pieces.ts'
import {
  type AnswerPiece,
  type AnswerPieceRequest,
  positionOf,
  type StepRequest,
  type Ticket,
} from '../engine/requests.ts'
import type { Runtime } from '../engine/runtime.ts'

/** Usually only the holder of the write lock runs statements. */
const answersMax = 4
/** An answer is dropped if its client asks for no piece for this long. */
const idleTimeoutMs = 10_000

interface KeptAnswer {
  readonly id: string
  readonly statement: number
  readonly bytes: Uint8Array
  cancelTimer(): void
}

export class AnswerPieces {
  readonly #runtime: Runtime
  readonly #answers = new Map<Ticket, KeptAnswer>()

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  keepIfLarge(request: StepRequest, bytes: Uint8Array): void {
    const { ticket } = request
    this.drop(ticket)
    if (bytes.length <= pieceBytes) return
    const [oldest = ''] = this.#answers.keys()
    if (this.#answers.size === answersMax) this.drop(oldest)
    this.#answers.set(ticket, {
      id: this.#runtime.newId(),
      statement: positionOf(request),
      bytes,
      cancelTimer: this.#dropLater(ticket),
    })
  }

  get({ ticket, statement, offset }: AnswerPieceRequest): AnswerPiece | null {
    const answer = this.#answers.get(ticket)
    if (answer?.statement !== statement) return null
    answer.cancelTimer()
    answer.cancelTimer = this.#dropLater(ticket)
    return [answer.id, answer.bytes.length, answer.bytes.subarray(offset, offset + pieceBytes)]
  }

  drop(ticket: Ticket): void {
    this.#answers.get(ticket)?.cancelTimer()
    this.#answers.delete(ticket)
  }

  #dropLater(ticket: Ticket): () => void {
    return this.#runtime.after(idleTimeoutMs, () => this.#answers.delete(ticket), true)
  }
}
