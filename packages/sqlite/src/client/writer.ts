/**
 * Sends the plain writes of one client. A write that may take long runs in a trial first, so that
 * it can fail by a time limit before it enters the log. A write that meets an open transaction
 * waits for a turn, also before the log.
 */
import type { OperationSettings } from 'kontiki'
import type { Deadline } from 'kontiki/internal/library'
import { uncertainMs } from '../engine/needs-trial.ts'
import { checkWriteSize, pieceBytes } from '../engine/pieces.ts'
import type { Place, Ticket, TrialRequest } from '../engine/requests.ts'
import { repeat } from '../engine/runtime.ts'
import { renewEveryMs } from '../engine/turns.ts'
import { decodeResponse, encodeCommand } from '../engine/values.ts'
import { type Estimate, Estimator, memoryMs, type WriteCommand } from './estimator.ts'
import { ask, catchUp, isUnknownToServer, type Route, runTrial, startDeadline } from './route.ts'
import { leaveTurn } from './turn.ts'
import type { TurnTaker, WaitingWrite } from './turn-taker.ts'
import { WriteOrder } from './write-order.ts'

/** A write with this estimate needs no trial, however short its timeout is. */
const smallMs = 5000
/** A migration with this estimate is sent like any other write. */
const briefMs = 250

interface Write extends WaitingWrite {
  readonly command: WriteCommand
  readonly bytes: Uint8Array
  isTried?: boolean
}

/** The result of a write; null if the log has held the write back. */
type Applied = [unknown] | null

export class Writer {
  readonly #route: Route
  readonly #turns: TurnTaker
  readonly #estimator: Estimator
  readonly #order: WriteOrder
  #count = 0
  /** Until all members have trials and turns, writes are sent as earlier releases sent them. */
  #inactiveUntil = -Infinity
  #lastSent: Promise<unknown> | null = null

  constructor(route: Route, turns: TurnTaker) {
    this.#route = route
    this.#turns = turns
    this.#estimator = new Estimator(route)
    this.#order = new WriteOrder(turns)
  }

  /** `bytes` is the encoded command. */
  async write(
    command: WriteCommand,
    bytes: Uint8Array,
    settings: OperationSettings,
  ): Promise<unknown> {
    const deadline = startDeadline(this.#route, settings)
    checkWriteSize('a write', bytes.length)
    const isKnownInactive = deadline.clock.now() < this.#inactiveUntil
    if (!isKnownInactive) {
      try {
        const patienceMs = deadline.timeoutMs / 2
        const write = { number: ++this.#count, command, bytes, deadline, patienceMs }
        const estimate = this.#estimator.estimate(command, bytes.length, settings)
        const isSmall = 'ms' in estimate && estimate.ms <= briefMs && bytes.length <= pieceBytes
        if (isSmall && this.#order.isEmpty) return (await this.#send(write))?.[0]
        return (await this.#sendInOrder(write, estimate, settings))?.[0]
      } catch (error) {
        if (!isUnknownToServer(error)) throw error
      }
    }
    const result = decodeResponse(await this.#route.propose(bytes, settings))
    if (!isKnownInactive) this.#inactiveUntil = deadline.clock.now() + memoryMs
    return result
  }

  /** Sends a write after the earlier ones, and after its trial if it needs one. */
  async #sendInOrder(
    write: Write,
    estimate: Estimate | Promise<Estimate>,
    settings: OperationSettings,
  ): Promise<Applied> {
    const { command, deadline } = write
    const place = this.#order.join(write)
    try {
      const [{ ms, isHeld }] = await Promise.all([estimate, place.reached])
      write.patienceMs = deadline.leftMs / 2
      if (ms === Infinity) place.mark('mayBeOvertaken')
      const isLong = ms >= Math.min(Math.max(deadline.timeoutMs, smallMs), uncertainMs)
      if (isLong && !this.#estimator.isBrief(command)) await this.#try(write, settings)
      const isExclusive = command[0] === 'migrate' && ms > briefMs
      const sent = isExclusive ? this.#migrate(write) : this.#send(write, isHeld)
      // A later write could enter the log between the pieces of this one.
      return write.bytes.length > pieceBytes ? await sent : sent
    } finally {
      place.mark('left')
    }
  }

  /** The trial has a timeout of its own, and so has the write after it. */
  async #try(write: Write, settings: OperationSettings): Promise<void> {
    const route = this.#route
    // The trial of a procedure may leave statements out, so the limits on their work remain.
    write.isTried = write.command[0] !== 'call'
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
      const [, isBrief] = await runTrial(route, deadline, trialOf(write, ticket))
      if (isBrief === true) this.#estimator.noteBrief(write.command)
    } catch (error) {
      if (settings.signal?.aborted) leaveTurn(route, ticket)
      // Servers of earlier releases try no procedures.
      if (write.command[0] !== 'call' || !isUnknownToServer(error)) throw error
      this.#estimator.noteBrief(write.command)
    } finally {
      stopAsking()
    }
    write.deadline = startDeadline(route, settings)
  }

  async #send(write: Write, isHeld = false): Promise<Applied> {
    const mustWait = this.#turns.areWritesHeld ?? isHeld
    const attempt = mustWait ? null : this.#propose(write, false)
    if (attempt !== null) this.#turns.lastAttempt = attempt
    const result = attempt && (await attempt)
    return result ?? this.#turns.inTurn(write, () => this.#propose(write, true))
  }

  /** Behind a long migration in the log, other writes would time out with an unknown outcome. */
  async #migrate(write: Write): Promise<Applied> {
    const turn = await this.#turns.take(write.deadline, { claim: 'a migration', holdMs: Infinity })
    return this.#propose(write, true).finally(() => turn.leave())
  }

  async #propose(
    { bytes, isTried = false, deadline }: Write,
    hasWaited: boolean,
  ): Promise<Applied> {
    const { timeoutMs, signal } = deadline.settings
    // With the last milliseconds of its timeout, a write would end with an unknown outcome.
    const limits = { timeoutMs: Math.max(timeoutMs, deadline.timeoutMs / 2), signal }
    const sent = this.#route.propose(encodeCommand(['write', bytes, isTried, hasWaited]), limits)
    this.#lastSent = sent
    return decodeResponse(await sent) as Applied
  }
}

/** Waits for a step of an earlier write, whether that step succeeds or not. */
function after(earlier: Promise<unknown> | null, deadline: Deadline): Promise<unknown> | undefined {
  const ended = earlier?.catch(() => {})
  return ended && deadline.within(ended, 'the write has waited for an earlier write')
}

/** Returns the function that makes the requests of a write's trial. */
function trialOf({ command: [kind], bytes }: Write, ticket: Ticket) {
  return (place: Place | null, timeoutMs: number): TrialRequest => {
    const trial = { ticket, place: place ?? 'helper', timeoutMs, command: bytes }
    return kind === 'call' ? { kind, ...trial, passed: [] } : { kind: 'write', ...trial }
  }
}
