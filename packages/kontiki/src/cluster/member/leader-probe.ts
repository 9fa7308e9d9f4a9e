/**
 * Finds out whether a member that cannot trust its data has reached a working leader. The member
 * neither votes nor acknowledges anything meanwhile. It only asks for a read index (§6.4), which a
 * leader grants only after a majority of the other members has confirmed its term. That term bounds
 * the terms that the member may have forgotten: see docs/internals/safety.md#rebuilding-a-lost-log.
 */
import {
  type Message,
  type Milliseconds,
  readIndexRequest,
  type ServerId,
  type Term,
} from '../../consensus/raft/index.ts'

interface ProbeParts {
  readonly id: ServerId
  /** A random id, so that an answer to an earlier process is not mistaken for this one's. */
  readonly requestId: number
  /**
   * How long to receive a leader's messages before asking it for a read index. A leader without a
   * majority steps down within this time. A leader that is too old counts the requester toward the
   * quorum, and safety must not depend on how soon that leader is refused.
   */
  readonly patienceMs: Milliseconds
  readonly send: (message: Message) => void
}

export class LeaderProbe {
  readonly #parts: ProbeParts
  /** The latest term with a message from a leader, and when its first message arrived. */
  #term: Term = 0
  #heardSince: Milliseconds = 0

  constructor(parts: ProbeParts) {
    this.#parts = parts
  }

  /** Handles a message. Returns the leader's term if the message is its answer, otherwise null. */
  receive(message: Message, now: Milliseconds): Term | null {
    const { id, requestId, patienceMs, send } = this.#parts
    const { kind, from, term } = message
    if (kind === 'readIndexResponse') {
      const isGranted = message.success && message.requestId === requestId
      return isGranted && term === this.#term ? term : null
    }
    if (kind !== 'appendEntriesRequest' && kind !== 'installSnapshotRequest') return null
    if (term > this.#term) [this.#term, this.#heardSince] = [term, now]
    if (term === this.#term && now - this.#heardSince >= patienceMs) {
      send(readIndexRequest(id, from, term, requestId))
    }
    return null
  }
}
