/**
 * Sends the plain writes of one client. A write that may take long runs in a trial first, so that
 * it can fail by a time limit before it enters the log. A write that meets an open transaction
 * waits for a turn.
 */
import type { OperationSettings } from 'kontiki'
import { checkTime } from 'kontiki/internal/client'
import type { Command, Step } from '../engine/commands.ts'
import { type Estimates, isOfSchema, isUnbounded, sumEstimates } from '../engine/needs-trial.ts'
import { statementsOf } from '../engine/sql-text.ts'
import { decodeResponse, encodeCommand } from '../engine/values.ts'
import {
  ask,
  catchUp,
  clockOf,
  countDown,
  isUnknownToServer,
  type Route,
  runTrial,
  within,
} from './route.ts'
import { keepTurn, leaveTurn, type TurnTaker } from './turn-taker.ts'

export type WriteCommand = Extract<Command, readonly ['batch' | 'call' | 'migrate', ...unknown[]]>

/** How long a client relies on what it has learnt: another can add a trigger, or end a deploy. */
const memoryMs = 1000
const knownMax = 1000
/** A write with this estimate needs no trial, however short its timeout is. */
const smallMs = 5000
/** A longer batch needs a trial if any of its statements loops over a table. */
const scansMax = 100

export class Writer {
  readonly #route: Route
  readonly #turns: TurnTaker
  /** The estimate of each recent statement, in milliseconds. */
  readonly #estimates = new Map<string, number>()
  #forgetAt = 0
  /** Until all members have trials and turns, writes are sent as earlier releases sent them. */
  #isInactive = false
  /** Later writes wait for an open question, so that writes without a trial keep their order. */
  #judging: Promise<unknown> | null = null
  #lastSent: Promise<unknown> | null = null

  constructor(route: Route, turns: TurnTaker) {
    this.#route = route
    this.#turns = turns
  }

  /** `bytes` is the encoded command. */
  async write(
    command: WriteCommand,
    bytes: Uint8Array,
    settings: OperationSettings,
  ): Promise<unknown> {
    if (settings.timeoutMs !== undefined) checkTime('timeoutMs', settings.timeoutMs)
    this.#forget()
    const isKnownInactive = this.#isInactive
    if (!isKnownInactive) {
      try {
        const verdict = this.#judge(statementsIn(command), bytes.length, settings)
        const isTried = typeof verdict === 'boolean' ? verdict : await verdict
        if (isTried) await this.#try(bytes, settings)
        return await this.#send(bytes, isTried, settings)
      } catch (error) {
        if (!isUnknownToServer(error)) throw error
      }
    }
    const result = decodeResponse(await this.#route.propose(bytes, settings))
    if (!isKnownInactive) this.#isInactive = true
    return result
  }

  #forget(): void {
    const now = clockOf(this.#route).now()
    if (now < this.#forgetAt && this.#estimates.size < knownMax) return
    this.#forgetAt = now + memoryMs
    this.#estimates.clear()
    this.#isInactive = false
  }

  /** Returns whether a write needs a trial. */
  #judge(
    statements: readonly string[],
    bytes: number,
    settings: OperationSettings,
  ): boolean | Promise<boolean> {
    const limitMs = Math.max(settings.timeoutMs ?? this.#route.timeoutMs, smallMs)
    const isLong = (estimates: ReadonlyMap<string, number>): boolean =>
      sumEstimates(statements, estimates, bytes) >= limitMs
    const isKnown = statements.length <= scansMax && statements.every((s) => this.#estimates.has(s))
    if (isKnown && this.#judging === null) return isLong(this.#estimates)
    const asked = isKnown ? isLong(this.#estimates) : this.#ask(statements, settings).then(isLong)
    const judging = Promise.all([asked, this.#after(this.#judging, settings)])
      .then(([verdict]) => verdict)
      .finally(() => {
        if (this.#judging === judging) this.#judging = null
      })
    this.#judging = judging
    return judging
  }

  /** Returns the estimates of the statements; none if one of them has no bound. */
  async #ask(
    statements: readonly string[],
    settings: OperationSettings,
  ): Promise<Map<string, number>> {
    const route = this.#route
    const distinct = [...new Set(statements)]
    const changesSchema = distinct.some(isOfSchema)
    if (changesSchema) this.#estimates.clear()
    if (isUnbounded(distinct)) return new Map()
    const request = ['judge', distinct, statements.length > scansMax] as const
    // Servers of earlier releases answer `false` in place of the estimates.
    const answer = ((await (route.answer?.(request) ?? ask(route, request, settings))) ||
      []) as Estimates
    const estimates = new Map(
      distinct.map((sql, i) => [sql, answer === true ? Infinity : (answer[i] ?? 0)]),
    )
    // For several statements, `true` does not show which of them is the reason.
    if (changesSchema || (answer === true && statements.length > 1)) return estimates
    for (const [sql, ms] of estimates) this.#estimates.set(sql, ms)
    return estimates
  }

  /** Waits for a step of an earlier write, whether that step succeeds or not. */
  async #after(earlier: Promise<unknown> | null, settings: OperationSettings): Promise<void> {
    if (earlier === null) return
    const { timeoutMs = this.#route.timeoutMs, signal } = settings
    const ended = earlier.catch(() => {})
    await within(this.#route, ended, timeoutMs, signal, 'the write has waited for an earlier write')
  }

  async #try(bytes: Uint8Array, settings: OperationSettings): Promise<void> {
    const route = this.#route
    const left = countDown(route, settings)
    const ticket = this.#turns.newTicket()
    // The write may need a table that the previous one creates.
    await this.#after(this.#lastSent, settings)
    if (route.answer !== undefined) await catchUp(route, left())
    // A client that hears nothing from a server would send the trial to the next server too.
    const stopRenewal = route.answer === undefined ? keepTurn(route, ticket) : undefined
    try {
      await runTrial(route, left, (place, ms) => ['write', ticket, place ?? 'helper', ms, bytes])
    } catch (error) {
      if (settings.signal?.aborted) leaveTurn(route, ticket)
      throw error
    } finally {
      stopRenewal?.()
    }
  }

  async #send(bytes: Uint8Array, isTried: boolean, settings: OperationSettings): Promise<unknown> {
    const left = countDown(this.#route, settings)
    const send = async (hasWaited: boolean): Promise<[unknown] | null> => {
      const command = encodeCommand(['write', bytes, isTried, hasWaited])
      const sent = this.#route.propose(command, hasWaited ? left() : settings)
      this.#lastSent = sent
      return decodeResponse(await sent) as [unknown] | null
    }
    const result = (await send(false)) ?? (await this.#turns.inTurn(left(), () => send(true)))
    return result?.[0]
  }
}

function statementsIn(command: WriteCommand): string[] {
  // The code of a procedure exists only in the members' own processes, so no helper can try it.
  if (command[0] === 'call') return []
  if (command[0] === 'migrate') return statementsOf(command[2])
  return (command.slice(1) as Step[]).map(([sql]) => sql)
}
