/** A preview of a session, used to select the next batch of an on-disk state machine. */
import { noBytes } from '../../base/bytes.ts'
import type { LogIndex } from '../raft/index.ts'
import type { Session } from './session-table.ts'
import type { Response } from './state-machine.ts'

/**
 * A session as it will be after some more requests, so that `SessionMachine` can check the requests
 * of a batch in advance. The real session stays unchanged. No response is discarded here, so the
 * count of responses can be too high, which only makes a batch shorter.
 */
export class SessionPreview {
  lowestUnanswered: number
  readonly responsesBytes: number
  readonly #session: Session
  readonly #responses = new Map<number, Response>()

  constructor(session: Session) {
    this.#session = session
    this.lowestUnanswered = session.lowestUnanswered
    this.responsesBytes = session.responsesBytes
  }

  get responseCount(): number {
    return this.#session.responseCount + this.#responses.size
  }

  response(sequenceNum: number): Response | null {
    return this.#responses.get(sequenceNum) ?? this.#session.response(sequenceNum)
  }

  executed(sequenceNum: number, index: LogIndex): void {
    this.#responses.set(sequenceNum, { kind: 'applied', response: noBytes, index })
  }

  discardBelow(lowestUnanswered: number): void {
    this.lowestUnanswered = lowestUnanswered
  }
}
