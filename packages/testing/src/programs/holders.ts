/**
 * Checks locks, elections, runs of `every` and leases. A program counts as a holder from the call
 * of its action until that ends or its signal aborts. Of all holders of a name, at most one has a
 * key in the store. The others must learn of their loss in time:
 *
 * - If the lease ended, the signal has aborted before.
 * - If the operator deleted the key, the signal aborts after a round trip, and under faults after
 *   the time to live.
 * - A paused program learns when it resumes, by the same deadlines.
 */

import type { Milliseconds } from 'kontiki/internal/raft'
import type { HeldLock } from 'kontiki/internal/store-api'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { KeyLife } from './history.ts'
import type { Stage } from './stage.ts'

/** The time to live that programs ask for, at a pace of 1. */
export const ttlSeconds = 3

/** A round trip without faults, and one that includes the election after a member has closed. */
const roundTripMs = 100
const handOverMs = 1500

/** After an action, `lock` reads its keys for this long. Without an answer, it trusts the clock. */
const confirmationMs = 1000

interface Holder extends HeldLock {
  readonly name: string
  readonly program: ProcessRuntime
  readonly life: KeyLife
  /** The time to learn of a deletion by the operator, under faults. */
  readonly noticeMs: Milliseconds
  /** Whether the last check found the holder overdue. Its timers run before the next check. */
  isOverdue: boolean
}

export class Holders {
  readonly #stage: Stage
  readonly #holders = new Set<Holder>()
  /** All tokens that programs have received, by the name of the lock. */
  readonly #tokens = new Map<string, { readonly token: number; readonly atMs: Milliseconds }[]>()
  #serverClosedAtMs: Milliseconds = 0

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Whether a program has received the lock after this time. */
  wasAcquiredSince(name: string, ms: Milliseconds): boolean {
    return (this.#tokens.get(name)?.at(-1)?.atMs ?? 0) > ms
  }

  /** Notes that a program has a lock. Returns the function to call when its action ends. */
  acquired(
    program: ProcessRuntime,
    name: string,
    { fencingToken, signal }: HeldLock,
    askedAtMs: Milliseconds,
    noticeMs: Milliseconds = ttlSeconds * 1000 * this.#stage.options.pace,
  ): () => void {
    const stage = this.#stage
    const what = `${program.process.host} acquires ${name} with the token ${fencingToken}`
    stage.tell(what)
    stage.marks.hit('lock acquired')
    const life = this.#lifeOf(name, fencingToken)
    if (life === undefined) {
      stage.fail('one holder', `${what}, which is the revision of no key of that lock`)
      return () => {}
    }
    const tokens = this.#tokens.get(name) ?? []
    // An answer that was delayed can have a lower token, but then its key is gone.
    const higher = tokens.find(({ token, atMs }) => {
      return token === fencingToken || (token > fencingToken && (atMs < askedAtMs || !life.end))
    })
    if (higher !== undefined) stage.fail('fencing tokens rise', `${what}, after ${higher.token}`)
    this.#tokens.set(name, [...tokens, { token: fencingToken, atMs: stage.now }])
    const holder = { name, program, life, noticeMs, fencingToken, signal, isOverdue: false }
    this.#holders.add(holder)
    const other = this.#active().find((one) => one !== holder && one.name === name && !one.life.end)
    if (other !== undefined && life.end === null && !signal.aborted) {
      stage.fail('one holder', `${what}, while ${other.program.process.host} holds it`)
    }
    return () => {
      stage.tell(`${program.process.host} ${signal.aborted ? 'has lost' : 'releases'} ${name}`)
      this.#holders.delete(holder)
    }
  }

  /**
   * Notes that the action of a `lock` has ended. Returns the function that checks whether the call
   * was right to report a loss, or to report none.
   */
  ended(names: readonly string[], fencingToken: number): (isReportedLost: boolean) => void {
    const stage = this.#stage
    const endedAtMs = stage.now
    const lives = names.flatMap((name) => this.#lifeOf(name, fencingToken) ?? [])
    // A copy, because a restore can bring the key back before the call resolves.
    const lost = lives.map((life) => ({ ...life })).find(({ end }) => end !== null)
    return (isReportedLost) => {
      if (isReportedLost) {
        stage.marks.hit('loss of a lock reported to its caller')
        if (!stage.isCalm || lives.some(({ end }) => end?.isByOperator)) return
        stage.fail('promises are kept', `${names} is reported lost without a fault`)
      } else if (lost?.end && (!lost.end.isByOperator || stage.now < endedAtMs + confirmationMs)) {
        stage.fail('one holder', `a lock has resolved, although ${lost.key} ended in its action`)
      }
    }
  }

  /** Returns the function to call when the `close` of a program has resolved. */
  closing(program: ProcessRuntime): () => void {
    const stage = this.#stage
    const held = this.#active().filter((holder) => holder.program === program)
    if (stage.world.server(program.process.host) !== undefined) this.#serverClosedAtMs = stage.now
    if (held.length > 0) stage.marks.hit('holder closed its store')
    return () => {
      stage.world.later(handOverMs * stage.options.pace, () => {
        const left = held.find(({ life }) => life.end === null)
        if (left === undefined || !stage.isCalm) return
        const detail = `${program.process.host} has closed its store, but still has ${left.name}`
        stage.fail('close releases locks', detail)
      })
    }
  }

  /** Checks the holders whose keys are gone. Call it regularly. */
  check(): void {
    const stage = this.#stage
    const { pace } = stage.options
    const calmMs = stage.now < this.#serverClosedAtMs + handOverMs * pace ? handOverMs : roundTripMs
    for (const holder of this.#active()) {
      const { life, program, name } = holder
      if (life.end === null) continue
      const { isPaused, host } = program.process
      if (isPaused) stage.marks.hit('holder was paused when its key ended')
      const goneMs = stage.now - life.end.atMs
      const delayMs = stage.isCalm ? calmMs * pace : holder.noticeMs
      const wasOverdue = holder.isOverdue
      holder.isOverdue = !isPaused && goneMs > (life.end.isByOperator ? delayMs : 0)
      if (!wasOverdue || !holder.isOverdue) continue
      const how = life.end.isByOperator ? 'the operator deleted its key' : 'its lease ended'
      stage.fail('one holder', `${host} holds ${name} ${Math.round(goneMs)} ms after ${how}`)
    }
  }

  /** The key of a longer name can have the same revision. */
  #lifeOf(name: string, fencingToken: number): KeyLife | undefined {
    return this.#stage.history.lives.findLast(({ key, createRevision }) => {
      return createRevision === fencingToken && key.slice(0, key.lastIndexOf('/')) === name
    })
  }

  #active(): Holder[] {
    return [...this.#holders].filter(({ signal, program }) => {
      return !signal.aborted && !program.process.isGone
    })
  }
}
