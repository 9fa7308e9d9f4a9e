/**
 * The client's side of turns. A transaction waits for its turn at the leader, and makes sure that
 * the log holds plain writes back. A plain write that the log has held back waits for a turn too.
 */

import { KontikiError, type OperationSettings } from 'kontiki'
import { sleep } from 'kontiki/internal/library'
import { SqlError } from '../engine/errors.ts'
import type { Grant, Ticket, TurnAnswer } from '../engine/requests.ts'
import { repeat } from '../engine/runtime.ts'
import { leaseMs } from '../engine/turns.ts'
import { decodeResponse, encode } from '../engine/values.ts'
import {
  ask,
  clockOf,
  countDown,
  isUnknownToServer,
  type Limits,
  type Route,
  reach,
  within,
} from './route.ts'

/** The plain writes of one client that wait together, and then run together. */
interface SharedTurn {
  readonly ticket: Ticket
  readonly waited: Promise<void>
  writes: number
}

/** The activation follows the last upgrade in seconds. A longer wait could block a deploy. */
const activationAttempts = 12
const activationPauseMs = 250

export class TurnTaker {
  readonly #route: Route
  readonly #name: string
  #tickets = 0
  #shared: SharedTurn | null = null

  constructor(route: Route) {
    this.#route = route
    this.#name = clockOf(route).newId()
  }

  newTicket(): Ticket {
    return `${this.#name}/${++this.#tickets}`
  }

  /** Resolves when a transaction has its turn, and a member's own copy has all earlier writes. */
  async beginTransaction(settings: OperationSettings): Promise<{ ticket: Ticket; dateMs: number }> {
    const left = countDown(this.#route, settings)
    for (let attempt = 1; ; attempt++) {
      const ticket = this.newTicket()
      const stopRenewal = keepTurn(this.#route, ticket)
      try {
        const [index, dateMs, isHeld] = await this.#take(ticket, false, left)
        await reach(this.#route, isHeld ? index : await this.#hold(left()), left())
        return { ticket, dateMs }
      } catch (error) {
        leaveTurn(this.#route, ticket)
        if (!isUnknownToServer(error)) throw error
      } finally {
        stopRenewal()
      }
      if (attempt === activationAttempts || left().timeoutMs <= 2 * activationPauseMs) {
        const remedy = 'all members must run a release of Kontiki that has them'
        throw new SqlError('NOT_ACTIVE', `interactive transactions are not active yet: ${remedy}`)
      }
      await sleep(clockOf(this.#route), activationPauseMs)
    }
  }

  /** Sends a plain write in a turn. After half of its timeout, the write is sent anyway. */
  async inTurn<Result>(limits: Limits, send: () => Promise<Result>): Promise<Result> {
    if (this.#shared === null) this.#shared = this.#share()
    else this.#shared.writes += 1
    const shared = this.#shared
    try {
      await within(this.#route, shared.waited, limits.timeoutMs / 2, limits.signal, '').catch(
        () => {},
      )
      return await send()
    } finally {
      if (--shared.writes === 0) void shared.waited.then(() => this.#leaveShared(shared))
    }
  }

  #share(): SharedTurn {
    const ticket = this.newTicket()
    const ended = (): void => {
      this.#shared = null
    }
    const shared = { ticket, waited: Promise.resolve(), writes: 1 }
    // The wait has no time left when all of its writes have gone ahead.
    const left = (): Limits => ({ timeoutMs: shared.writes > 0 ? 2 * leaseMs : 1 })
    shared.waited = this.#take(ticket, true, left).then(ended, ended)
    return shared
  }

  #leaveShared({ ticket, writes }: SharedTurn): void {
    if (writes === 0) leaveTurn(this.#route, ticket)
  }

  async #take(ticket: Ticket, isWrite: boolean, left: () => Limits): Promise<Grant> {
    const route = this.#route
    for (let hasWaited = false; ; ) {
      const answer = await ask(route, ['take', ticket, isWrite], left()).catch((error) => {
        throw hasWaited && error.code === 'TIMEOUT' ? noTurn() : error
      })
      if (Array.isArray(answer)) return answer as unknown as Grant
      hasWaited = (answer as TurnAnswer) === 'wait'
      if (left().timeoutMs <= 1) throw noTurn()
      // Only a command makes the client look for the leader.
      if (!hasWaited) await this.#hold(left())
    }
  }

  /** Returns the index from which plain writes are held back. */
  async #hold(limits: Limits): Promise<number> {
    try {
      return decodeResponse(await this.#route.propose(encode(['hold']), limits)) as number
    } catch (error) {
      // The outcome that matters to the caller is that of its transaction, which has not begun.
      if (!(error instanceof KontikiError) || error.outcome === 'notApplied') throw error
      throw new KontikiError(error.code, 'notApplied', 'the transaction could not begin', error)
    }
  }
}

/** Renews a turn until the returned function is called. */
export function keepTurn(
  route: Route,
  ticket: Ticket,
  isNeeded: () => boolean = () => true,
): () => void {
  const stop = repeat(clockOf(route), leaseMs / 8, () => {
    if (isNeeded()) return void ask(route, ['keep', ticket]).catch(() => {})
    stop()
    leaveTurn(route, ticket)
  })
  return stop
}

/** Gives up a turn and its trial. If the request is lost, the lease ends the turn. */
export function leaveTurn(route: Route, ticket: Ticket): void {
  route.answer?.(['end', ticket]).catch(() => {})
  ask(route, ['leave', ticket]).catch(() => {})
}

function noTurn(): KontikiError {
  const remedy = 'keep transactions short, or raise timeoutMs'
  const problem = `the transaction did not get its turn in time, because others are open: ${remedy}`
  return new KontikiError('TIMEOUT', 'notApplied', problem)
}
