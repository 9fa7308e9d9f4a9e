/**
 * Checks locks, elections, runs of `every` and leases. A program counts as a holder from the start
 * of its action until the action ends or its signal aborts. Of all holders of a name, at most one
 * has a key in the store. Any other holder must learn in time that it has lost the lock:
 *
 * - If the lease ended, the signal has aborted before.
 * - If the operator deleted the key, the signal aborts after a round trip, and under faults after
 *   the time to live.
 * - A paused program learns when it resumes, by the same deadlines.
 */

import type { Milliseconds } from 'kontiki/internal/raft'
import type { HeldLock } from 'kontiki/internal/store-api'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { KeyLifetime } from './history.ts'
import type { Stage } from './stage.ts'

/** The TTL of the programs' locks and leases, before scaling by `options.pace`. */
export const ttlSeconds = 3

/** The time to notice a lost lock without faults: normally, and during a leader change. */
const roundTripMs = 100
const handOverMs = 1500

/** How long `lock` tries to confirm ownership after its action, before it relies on the clock. */
const confirmationMs = 1000

interface Holder extends HeldLock {
  readonly name: string
  readonly program: ProcessRuntime
  readonly life: KeyLifetime
  /** How long the holder may take, under faults, to notice that the operator deleted its key. */
  readonly noticeDeadlineMs: Milliseconds
  /** Whether the last check found the holder overdue. Only a second such check fails the run. */
  isOverdue: boolean
}

export class Holders {
  readonly #stage: Stage
  readonly #holders = new Set<Holder>()
  /** All tokens that programs have received, by the name of the lock. */
  readonly #tokensByLock = new Map<
    string,
    { readonly token: number; readonly atMs: Milliseconds }[]
  >()
  #serverClosedAtMs: Milliseconds = 0

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Whether a program has received the lock after this time. */
  wasAcquiredSince(name: string, ms: Milliseconds): boolean {
    return (this.#tokensByLock.get(name)?.at(-1)?.atMs ?? 0) > ms
  }

  /** Notes that a program has a lock. Returns the function to call when its action ends. */
  acquired(
    program: ProcessRuntime,
    name: string,
    { fencingToken, signal }: HeldLock,
    askedAtMs: Milliseconds,
    noticeDeadlineMs: Milliseconds = ttlSeconds * 1000 * this.#stage.options.pace,
  ): () => void {
    const stage = this.#stage
    const what = `${program.process.host} acquires ${name} with the token ${fencingToken}`
    stage.trace(what)
    stage.marks.hit('lock acquired')
    const life = this.#findLockKey(name, fencingToken)
    if (life === undefined) {
      stage.fail('one holder', `${what}, which is the revision of no key of that lock`)
      return () => {}
    }
    const tokens = this.#tokensByLock.get(name) ?? []
    // Tokens must rise. A delayed answer may have a lower one, but only if its key is deleted.
    const higher = tokens.find(({ token, atMs }) => {
      return token === fencingToken || (token > fencingToken && (atMs < askedAtMs || !life.end))
    })
    if (higher !== undefined) stage.fail('fencing tokens rise', `${what}, after ${higher.token}`)
    this.#tokensByLock.set(name, [...tokens, { token: fencingToken, atMs: stage.now }])
    const holder = { name, program, life, noticeDeadlineMs, fencingToken, signal, isOverdue: false }
    this.#holders.add(holder)
    const other = this.#activeHolders().find(
      (one) => one !== holder && one.name === name && !one.life.end,
    )
    if (other !== undefined && life.end === null && !signal.aborted) {
      stage.fail('one holder', `${what}, while ${other.program.process.host} holds it`)
    }
    return () => {
      stage.trace(`${program.process.host} ${signal.aborted ? 'has lost' : 'releases'} ${name}`)
      this.#holders.delete(holder)
    }
  }

  /**
   * Records the end of a `lock` action. Returns a function that checks that `lock` reported every
   * loss of the lock that it had to report, and no loss without a cause.
   */
  ended(names: readonly string[], fencingToken: number): (isReportedLost: boolean) => void {
    const stage = this.#stage
    const endedAtMs = stage.now
    const lives = names.flatMap((name) => this.#findLockKey(name, fencingToken) ?? [])
    // Copy the records, because a restore can bring a key back before `lock` resolves.
    const lost = lives.map((life) => ({ ...life })).find(({ end }) => end !== null)
    return (isReportedLost) => {
      if (isReportedLost) {
        stage.marks.hit('loss of a lock reported to its caller')
        if (!stage.isBeforeFaults || lives.some(({ end }) => end?.isByOperator)) return
        stage.fail('promises are kept', `${names} is reported lost without a fault`)
      } else if (lost?.end && (!lost.end.isByOperator || stage.now < endedAtMs + confirmationMs)) {
        stage.fail('one holder', `a lock has resolved, although ${lost.key} ended in its action`)
      }
    }
  }

  /** Records that a program closes. The returned callback checks that its locks were released. */
  closing(program: ProcessRuntime): () => void {
    const stage = this.#stage
    const held = this.#activeHolders().filter((holder) => holder.program === program)
    if (stage.world.server(program.process.host) !== undefined) this.#serverClosedAtMs = stage.now
    if (held.length > 0) stage.marks.hit('holder closed its store')
    return () => {
      stage.world.later(handOverMs * stage.options.pace, () => {
        const left = held.find(({ life }) => life.end === null)
        if (left === undefined || !stage.isBeforeFaults) return
        const detail = `${program.process.host} has closed its store, but still has ${left.name}`
        stage.fail('close releases locks', detail)
      })
    }
  }

  /** Checks that holders of deleted keys notice the loss in time. Call it regularly. */
  check(): void {
    const stage = this.#stage
    const { pace } = stage.options
    const faultFreeDeadlineMs =
      stage.now < this.#serverClosedAtMs + handOverMs * pace ? handOverMs : roundTripMs
    for (const holder of this.#activeHolders()) {
      const { life, program, name } = holder
      if (life.end === null) continue
      const { isPaused, host } = program.process
      if (isPaused) stage.marks.hit('holder was paused when its key ended')
      const goneMs = stage.now - life.end.atMs
      const delayMs = stage.isBeforeFaults ? faultFreeDeadlineMs * pace : holder.noticeDeadlineMs
      const wasOverdue = holder.isOverdue
      holder.isOverdue = !isPaused && goneMs > (life.end.isByOperator ? delayMs : 0)
      if (!wasOverdue || !holder.isOverdue) continue
      const how = life.end.isByOperator ? 'the operator deleted its key' : 'its lease ended'
      stage.fail('one holder', `${host} holds ${name} ${Math.round(goneMs)} ms after ${how}`)
    }
  }

  /** Finds a lock's key by its token. Compares the exact name: nested locks can share a token. */
  #findLockKey(name: string, fencingToken: number): KeyLifetime | undefined {
    return this.#stage.history.keyLifetimes.findLast(({ key, createRevision }) => {
      return createRevision === fencingToken && key.slice(0, key.lastIndexOf('/')) === name
    })
  }

  #activeHolders(): Holder[] {
    return [...this.#holders].filter(({ signal, program }) => {
      return !signal.aborted && !program.process.isGone
    })
  }
}
