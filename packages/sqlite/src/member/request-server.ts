/** Answers the requests for turns and trials on one server. */
import { SqlError } from '../engine/errors.ts'
import { estimate } from '../engine/needs-trial.ts'
import { decodeRequest, type Request, type Ticket, type TurnAnswer } from '../engine/requests.ts'
import { isHeld } from '../engine/transaction-commands.ts'
import { answerOrThrow } from '../engine/trial.ts'
import { askEveryMs, Turns } from '../engine/turns.ts'
import { encode, encodeError } from '../engine/values.ts'
import { type TrialHost, Trials } from './trials.ts'

export interface RequestHost extends TrialHost {
  /** The last command that the file has. */
  index(): number
}

export class RequestServer {
  readonly trials: Trials
  /** Followers answer queries too, but only the leader may give out turns. */
  isLeader: () => boolean = () => true
  readonly #host: RequestHost
  readonly #turns = new Turns()
  /** Ends the wait of a ticket's request `take`. */
  readonly #waiting = new Map<Ticket, () => void>()

  constructor(host: RequestHost) {
    this.#host = host
    this.trials = new Trials(host)
  }

  /** Answers a request from the network. */
  async answerBytes(bytes: Uint8Array): Promise<Uint8Array> {
    try {
      return encode([await this.answer(decodeRequest(bytes))])
    } catch (error) {
      if (error instanceof SqlError) return encodeError(error)
      throw error
    }
  }

  async answer(request: Request): Promise<unknown> {
    switch (request[0]) {
      case 'take':
        return this.#take(request[1], request[2])
      case 'keep':
        this.#turns.keep(request[1], this.#host.runtime.now())
        return null
      case 'leave':
        this.#turns.leave(request[1], this.#host.runtime.now())
        this.#wakeHolder()
        this.trials.end(request[1])
        return null
      case 'end':
        this.trials.end(request[1])
        return null
      case 'judge':
        return estimate(
          this.#host.current().engine,
          request[1],
          request[2],
          this.#host.trialTimeoutMs,
        )
      default:
        return answerOrThrow(await this.trials.run(request))
    }
  }

  /** Ends all waits and trials. Must be called before the file is closed or replaced. */
  reset(): Promise<void> {
    for (const wake of this.#waiting.values()) wake()
    return this.trials.reset()
  }

  async #take(ticket: Ticket, isWrite: boolean): Promise<TurnAnswer> {
    if (!this.isLeader()) return 'notLeader'
    if (!this.#turns.take(ticket, isWrite, this.#host.runtime.now())) {
      this.#wakeHolder()
      await this.#wait(ticket)
      if (this.#turns.holder !== ticket) return 'wait'
    }
    return [
      this.#host.index(),
      this.#host.runtime.date(),
      isHeld(this.#host.current().engine.connection),
    ]
  }

  #wait(ticket: Ticket): Promise<void> {
    this.#waiting.get(ticket)?.()
    return new Promise((resolve) => {
      const wake = (): void => {
        cancelTimer()
        this.#waiting.delete(ticket)
        resolve()
      }
      const cancelTimer = this.#host.runtime.after(askEveryMs, wake)
      this.#waiting.set(ticket, wake)
    })
  }

  #wakeHolder(): void {
    const { holder } = this.#turns
    if (holder !== null) this.#waiting.get(holder)?.()
  }
}
