/**
 * Sends the plain writes of one client. A write that may take long runs in a trial first, so that
 * it can fail by a time limit before it enters the log. A write that meets an open transaction
 * waits for a turn, also before the log.
 */
import type { OperationSettings } from 'kontiki'
import { type Deadline, waitAtMost } from 'kontiki/internal/library'
import type { Command, Step } from '../engine/commands.ts'
import { type Estimates, isOfSchema, isUnbounded, sumEstimates } from '../engine/needs-trial.ts'
import { checkWriteSize } from '../engine/pieces.ts'
import { repeat } from '../engine/runtime.ts'
import { statementsOf } from '../engine/sql-text.ts'
import { renewEveryMs } from '../engine/turns.ts'
import { decodeResponse, encodeCommand } from '../engine/values.ts'
import {
  ask,
  askNearest,
  catchUp,
  isUnknownToServer,
  type Route,
  runTrial,
  startDeadline,
} from './route.ts'
import { leaveTurn } from './turn.ts'
import type { TurnTaker, WaitingWrite } from './turn-taker.ts'

export type WriteCommand = Extract<Command, readonly ['batch' | 'call' | 'migrate', ...unknown[]]>

/** How long a client relies on what it has learnt: another can add a trigger, or end a deploy. */
const memoryMs = 1000
const knownMax = 1000
/** A write with this estimate needs no trial, however short its timeout is. */
const smallMs = 5000
/** A migration with this estimate is sent like any other write. */
const briefMs = 250
/** A write waits this long for the trial of an earlier write, and then overtakes that write. */
const orderMsMax = 2000
/** A longer batch needs a trial if any of its statements loops over a table. */
const scansMax = 100

interface Write extends WaitingWrite {
  readonly bytes: Uint8Array
  isTried: boolean
}

export class Writer {
  readonly #route: Route
  readonly #turns: TurnTaker
  /** The estimate of each recent statement, in milliseconds. */
  readonly #estimates = new Map<string, number>()
  #forgetAt = 0
  #count = 0
  /** Until all members have trials and turns, writes are sent as earlier releases sent them. */
  #isInactive = false
  /** The last write that is being estimated or tried. Later writes wait, to keep their order. */
  #preparing: Promise<unknown> | null = null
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
    const deadline = startDeadline(this.#route, settings)
    checkWriteSize('a write', bytes.length)
    this.#forget()
    const isKnownInactive = this.#isInactive
    if (!isKnownInactive) {
      try {
        const patienceMs = deadline.timeoutMs / 2
        const write = { number: ++this.#count, bytes, isTried: false, deadline, patienceMs }
        const prepared = this.#prepare(write, statementsIn(command), settings)
        const estimateMs = typeof prepared === 'number' ? prepared : await prepared
        const isExclusive = command[0] === 'migrate' && estimateMs > briefMs
        return (await (isExclusive ? this.#migrate(write) : this.#send(write)))?.[0]
      } catch (error) {
        if (!isUnknownToServer(error)) throw error
      }
    }
    const result = decodeResponse(await this.#route.propose(bytes, settings))
    if (!isKnownInactive) this.#isInactive = true
    return result
  }

  #forget(): void {
    const now = this.#route.runtime.now()
    if (now < this.#forgetAt && this.#estimates.size < knownMax) return
    this.#forgetAt = now + memoryMs
    this.#estimates.clear()
    this.#isInactive = false
  }

  /** Runs the trial of a write if it needs one. Returns its estimate, in milliseconds. */
  #prepare(
    write: Write,
    statements: readonly string[],
    settings: OperationSettings,
  ): number | Promise<number> {
    const { bytes, deadline } = write
    const limitMs = Math.max(deadline.timeoutMs, smallMs)
    const sum = (all: Map<string, number>): number => sumEstimates(statements, all, bytes.length)
    const isKnown = statements.length <= scansMax && statements.every((s) => this.#estimates.has(s))
    const estimate = isKnown ? sum(this.#estimates) : this.#ask(statements, settings).then(sum)
    const earlier = this.#preparing
    if (earlier === null && typeof estimate === 'number' && estimate < limitMs) return estimate
    const inOrder = after(earlier && this.#follow(earlier, write), deadline)
    const preparing = Promise.all([estimate, inOrder])
      .then(async ([ms]) => {
        write.patienceMs = deadline.leftMs / 2
        write.isTried = ms >= limitMs
        if (write.isTried) await this.#try(write, settings)
        return ms
      })
      .finally(() => {
        if (this.#preparing === preparing) this.#preparing = null
      })
    this.#preparing = preparing
    return preparing
  }

  /** While the earlier write waits for a transaction, overtaking it would gain nothing. */
  async #follow(earlier: Promise<unknown>, { deadline, patienceMs }: Write): Promise<void> {
    const orderMs = Math.min(patienceMs, orderMsMax)
    await waitAtMost(deadline.clock, orderMs, earlier)
    if (this.#turns.hasWaitingWrites)
      await waitAtMost(deadline.clock, patienceMs - orderMs, earlier)
  }

  /** Returns the estimates of the statements; none if one of them has no bound. */
  async #ask(
    statements: readonly string[],
    settings: OperationSettings,
  ): Promise<Map<string, number>> {
    const distinct = [...new Set(statements)]
    const changesSchema = distinct.some(isOfSchema)
    if (changesSchema) this.#estimates.clear()
    if (isUnbounded(distinct)) return new Map()
    const areRepeated = statements.length > scansMax
    const request = { kind: 'judge', statements: distinct, areRepeated } as const
    // Servers of earlier releases answer `false` in place of the estimates.
    const answer = ((await askNearest(this.#route, request, settings)) || []) as Estimates
    const estimates = new Map(
      distinct.map((sql, i) => [sql, answer === true ? Infinity : (answer[i] ?? 0)]),
    )
    // For several statements, `true` does not show which of them is the reason.
    if (changesSchema || (answer === true && statements.length > 1)) return estimates
    for (const [sql, ms] of estimates) this.#estimates.set(sql, ms)
    return estimates
  }

  /** The trial has a timeout of its own, and so has the write after it. */
  async #try(write: Write, settings: OperationSettings): Promise<void> {
    const route = this.#route
    if (this.#turns.areWritesHeld !== false) {
      // This trial would end that of an open transaction, and could miss the tables of a migration.
      const startedAt = route.runtime.now()
      await this.#turns.inTurn(write, async () => {})
      write.patienceMs = Math.max(0, write.patienceMs - (route.runtime.now() - startedAt))
    }
    const deadline = startDeadline(route, settings)
    const ticket = this.#turns.newTicket()
    // The write may need a table that the previous one creates.
    await after(this.#lastSent, deadline)
    if (route.copy?.requests) await catchUp(route, deadline.settings)
    // A client that hears nothing from a server would send the trial to the next server too.
    const stopAsking = repeat(route.runtime, renewEveryMs, () => {
      if (!route.copy?.requests) ask(route, { kind: 'keep', ticket }).catch(() => {})
    })
    try {
      await runTrial(route, deadline, (place, timeoutMs) => {
        return { kind: 'write', ticket, place: place ?? 'helper', timeoutMs, command: write.bytes }
      })
    } catch (error) {
      if (settings.signal?.aborted) leaveTurn(route, ticket)
      throw error
    } finally {
      stopAsking()
    }
    write.deadline = startDeadline(route, settings)
  }

  async #send(write: Write): Promise<[unknown] | null> {
    const result = this.#turns.areWritesHeld ? null : await this.#propose(write, false)
    return result ?? this.#turns.inTurn(write, () => this.#propose(write, true))
  }

  /** Behind a long migration in the log, other writes would time out with an unknown outcome. */
  async #migrate(write: Write): Promise<[unknown] | null> {
    const turn = await this.#turns.take(write.deadline, { claim: 'a migration', holdMs: Infinity })
    return this.#propose(write, true).finally(() => turn.leave())
  }

  /** Resolves with the result of the write; with null if the log has held the write back. */
  async #propose(
    { bytes, isTried, deadline }: Write,
    hasWaited: boolean,
  ): Promise<[unknown] | null> {
    const { timeoutMs, signal } = deadline.settings
    // With the last milliseconds of its timeout, a write would end with an unknown outcome.
    const limits = { timeoutMs: Math.max(timeoutMs, deadline.timeoutMs / 2), signal }
    const sent = this.#route.propose(encodeCommand(['write', bytes, isTried, hasWaited]), limits)
    this.#lastSent = sent
    return decodeResponse(await sent) as [unknown] | null
  }
}

/** Waits for a step of an earlier write, whether that step succeeds or not. */
function after(earlier: Promise<unknown> | null, deadline: Deadline): Promise<unknown> | undefined {
  const ended = earlier?.catch(() => {})
  return ended && deadline.within(ended, 'the write has waited for an earlier write')
}

function statementsIn(command: WriteCommand): string[] {
  // The code of a procedure exists only in the members' own processes, so no helper can try it.
  if (command[0] === 'call') return []
  if (command[0] === 'migrate') return statementsOf(command[2])
  return (command.slice(1) as Step[]).map(([sql]) => sql)
}
