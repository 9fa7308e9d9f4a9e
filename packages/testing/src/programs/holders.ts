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

import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { LockHandle } from 'kontiki/internal/store/locks/index.js'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { KeyLifetime } from './history.ts'
import { handOverMs, type Stage } from './stage.ts'

/** The TTL of the programs' locks and leases, before scaling by `options.pace`. */
export const ttlSeconds = 3

/** The time to notice a lost lock without faults. */
const roundTripMs = 100

/** How long `lock` tries to confirm ownership after its action, before it relies on the clock. */
const confirmationMs = 1000

const lockOf = (key: string): string => key.slice(0, key.lastIndexOf('/'))

interface Holder extends Omit<LockHandle, 'fencingToken'> {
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
  readonly #tokensByLock = new Map<string, { token: number; atMs: Milliseconds }[]>()

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Whether a program has received the lock after this time. */
  wasAcquiredSince(name: string, ms: Milliseconds): boolean {
    return (this.#tokensByLock.get(name)?.at(-1)?.atMs ?? 0) > ms
  }

  /** Checks that a holder does not count its lease from later than a leader has served it. */
  extended(host: string, leaseId: bigint, validUntil: Milliseconds): void {
    const { servedAtMs = 0, ttlSeconds = 0 } = this.#stage.history.leases.get(leaseId) ?? {}
    const ms = validUntil - (servedAtMs + 1000 * ttlSeconds)
    this.#stage.check('leases count as served', ms > 0 && `${host} adds ${ms} ms to its lease`)
  }

  /** Notes that a program has a lock. Returns the function to call when its action ends. */
  acquired(
    program: ProcessRuntime,
    name: string,
    { fencingToken, signal, isHeld }: LockHandle,
    askedAtMs: Milliseconds,
    noticeDeadlineMs: Milliseconds = ttlSeconds * 1000 * this.#stage.options.pace,
  ): () => void {
    const stage = this.#stage
    const what = `${program.process.host} acquires ${name} with the token ${fencingToken}`
    stage.trace(what)
    stage.marks.hit('lock acquired')
    const life = this.#findLockKey(name, fencingToken)
    stage.check('tokens rise', !life && `${what}, which is the revision of no key of that lock`)
    if (life === undefined) return () => {}
    const tokens = this.#tokensByLock.get(name) ?? []
    // Tokens must rise. A delayed answer may have a lower one, but only if its key is deleted.
    const higher = tokens.find(({ token, atMs }) => {
      return token === fencingToken || (token > fencingToken && (atMs < askedAtMs || !life.end))
    })
    stage.check('tokens rise', higher && `${what}, after ${higher.token}`)
    this.#tokensByLock.set(name, [...tokens, { token: fencingToken, atMs: stage.now }])
    const holder = { name, program, life, noticeDeadlineMs, isHeld, signal, isOverdue: false }
    const rivals = this.#activeHolders().map((other) => other.life)
    const older = stage.history.existing(name).filter((one) => one.createRevision < fencingToken)
    // A restore can bring back an older key after the program has read the keys.
    if (!stage.hadRestore(askedAtMs)) rivals.push(...older)
    const rival = rivals.find(({ key, leaseId, end }) => lockOf(key) === name && leaseId && !end)
    if (!life.end && !signal.aborted)
      stage.check('the oldest key holds', rival && `${what}, beside ${rival.key}`)
    this.#holders.add(holder)
    return () => this.#release(holder, askedAtMs)
  }

  #release(holder: Holder, askedAtMs: Milliseconds): void {
    const [stage, { name, life, signal, isHeld, program }] = [this.#stage, holder]
    const what = `${program.process.host} ${signal.aborted ? 'has lost' : 'releases'} ${name}`
    stage.trace(what)
    this.#holders.delete(holder)
    // A caller's signal aborts the signal of its lock too, which is then still held.
    if (stage.isFinishing) return
    const lives = stage.history.keyLifetimes.filter(({ leaseId }) => leaseId === life.leaseId)
    const isQuiet = stage.isBeforeFaults || !stage.hadOutage(program.process.host, askedAtMs)
    if (signal.reason?.code === 'CLOSED') stage.marks.hit('holder closed its store')
    else if (isQuiet && !lives.some(({ end }) => end?.isByOperator))
      stage.check('losses have a cause', signal.aborted && `${what} without a fault`)
    // Ask only sometimes, because `lock` must also notice an expiry without `isHeld`.
    if (signal.aborted || (life.end?.isByOperator === false && stage.random.chance(0.5)))
      stage.check('losses are noticed', isHeld() && `${what}, and isHeld is wrongly true`)
    // A lease lasts two thirds of its TTL without renewals, which is longer than a hand-over.
    stage.world.later((2000 / 3) * ttlSeconds * stage.options.pace, () => {
      if (stage.isBeforeFaults) stage.check('locks are released', !life.end && `${what} in vain`)
    })
  }

  /**
   * Records the end of a `lock` action. Returns a function that checks that `lock` reported every
   * loss of the lock that it had to report, and no loss without a cause.
   */
  ended(names: readonly string[], token: number): (isLost: boolean) => void {
    const stage = this.#stage
    const endedAtMs = stage.now
    const lives = names.flatMap((name) => this.#findLockKey(name, token) ?? [])
    // Copy the records, because a restore can bring a key back before `lock` resolves.
    const lost = lives.map((life) => ({ ...life })).find(({ end }) => end !== null)
    return (isLost) => {
      if (isLost) stage.marks.hit('loss of a lock reported to its caller')
      if (stage.isBeforeFaults && !lives.some(({ end }) => end?.isByOperator))
        stage.check('losses have a cause', isLost && `${names} is reported lost without a fault`)
      if (lost?.end && (!lost.end.isByOperator || stage.now < endedAtMs + confirmationMs))
        stage.check('losses are noticed', !isLost && `a lock resolves after the end of ${lost.key}`)
    }
  }

  /** Checks that holders of deleted keys notice the loss in time. Call it regularly. */
  check(): void {
    const stage = this.#stage
    const { pace } = stage.options
    for (const holder of this.#activeHolders()) {
      const { life, program, name } = holder
      if (life.end === null) continue
      const { isPaused, host } = program.process
      if (isPaused) stage.marks.hit('holder was paused when its key ended')
      const goneMs = stage.now - life.end.atMs
      const calmMs = stage.hadOutage(host, life.end.atMs) ? handOverMs : roundTripMs
      const delayMs = stage.isBeforeFaults ? calmMs * pace : holder.noticeDeadlineMs
      const wasOverdue = holder.isOverdue
      holder.isOverdue = !isPaused && goneMs > (life.end.isByOperator ? delayMs : 0)
      const how = life.end.isByOperator ? 'the operator deleted its key' : 'its lease ended'
      const what = `${host} holds ${name} ${Math.round(goneMs)} ms after ${how}`
      if (!isPaused) stage.check('losses are noticed', wasOverdue && holder.isOverdue && what)
    }
  }

  /** Finds a lock's key by its token. Compares the exact name: nested locks can share a token. */
  #findLockKey(name: string, fencingToken: number): KeyLifetime | undefined {
    return this.#stage.history.keyLifetimes.findLast(({ key, createRevision }) => {
      return createRevision === fencingToken && lockOf(key) === name
    })
  }

  #activeHolders(): Holder[] {
    return [...this.#holders].filter(({ signal, program }) => {
      return !signal.aborted && !program.process.isGone
    })
  }
}
