/** The write lock of one transaction or migration, and the renewal of its lease. */
import type { KontikiError } from 'kontiki'
import type { Deadline } from 'kontiki/internal/api/calls/index.js'
import { waitAtMost } from 'kontiki/internal/api/runtime/index.js'
import { assert } from 'kontiki/internal/base/assert.js'
import type { Ticket } from '../../engine/requests.ts'
import { repeat } from '../../engine/runtime.ts'
import type { Grant, KeepAnswer } from '../protocol/answers.ts'
import { leaseMs, parkMsMax, renewEveryMs } from '../protocol/timing.ts'
import { type LockLink, nextTurn } from './link.ts'
import type { OptimisticStart } from './optimism.ts'

export interface WriteLockSettings {
  /** The name of an exclusive transaction; otherwise ''. */
  readonly claim: string
  /** The lock is released when its transaction has been idle for this long. */
  readonly holdMs: number
}

/**
 * - `optimistic`: the transaction has begun without the lock.
 * - `queued`: an optimistic transaction has asked for the lock, and goes on until it is granted.
 * - `held`: the lease is being renewed. The leader may have ended it nevertheless.
 * - `lapsed`: the lock was released because the transaction was idle, or is suspended.
 * - `regaining`: the next statement or the commit waits for the lock.
 * - `left`: the transaction has ended.
 */
type State = 'optimistic' | 'queued' | 'held' | 'lapsed' | 'regaining' | 'left'

const transitions: Readonly<Record<State, readonly State[]>> = {
  optimistic: ['queued', 'regaining', 'left'],
  queued: ['held', 'regaining', 'left'],
  held: ['lapsed', 'left'],
  lapsed: ['regaining', 'left'],
  regaining: ['held', 'left'],
  left: [],
}

/** A transaction that has paused twice is likely to pause again, so it releases the lock sooner. */
const regainedHoldMs = 100

/** An optimistic transaction takes the lock once other work has made it repeat many statements. */
const optimisticReplaysMax = 100

export type Start = Grant | OptimisticStart

interface LockClient {
  /** Resolves when the ticket has the write lock. */
  waitForLock(deadline: Deadline): Promise<Grant>
  /** Resolves with whether the leader confirms that no exclusive transaction has the lock. */
  mayGoAhead(signal: AbortSignal | undefined): Promise<boolean>
  /** Returns the last lock that was granted to a transaction of this client. */
  lastLock(): TransactionLock | null
}

export class TransactionLock {
  readonly ticket: Ticket
  /** The log index that a copy must have applied before it runs the statements. */
  readonly index: number
  /** The leader's wall-clock time at the grant; null for a transaction that began without one. */
  readonly dateMs: number | null
  /** How many statements the transaction's trials have repeated. */
  replays = 0
  /** Returns for how long the transaction has had no call in progress. */
  idleMs: () => number = () => 0
  /** How often the lock is still regained for the whole `holdMs`. */
  fullHoldsLeft = 1
  /** Resolves when the caller has seen the end of the commit; null while no commit is under way. */
  commitSeen: Promise<void> | null = null
  #state: State
  readonly #optimisticStart: OptimisticStart | null
  /** Resolves when the holder sends its commit, or loses the lock; otherwise null. */
  #tenureEnded: Promise<void> | null = null
  #regainedAt = -Infinity
  /** The term of the member's copy when the lock was granted; undefined without a copy. */
  #grantTerm: number | undefined
  /** Whether the leader that granted the lock has applied the commit, and so may have a holder. */
  #hasPassedOn = false
  readonly #link: LockLink
  readonly #settings: WriteLockSettings
  readonly #client: LockClient
  #endTenure = (): void => {}
  #stopAsking = (): void => {}
  #stopRenewing = (): void => {}
  #renewal: Promise<void> | null = null

  constructor(
    link: LockLink,
    ticket: Ticket,
    start: Start,
    settings: WriteLockSettings,
    client: LockClient,
  ) {
    this.ticket = ticket
    this.index = start.index
    this.dateMs = 'dateMs' in start ? start.dateMs : null
    this.#optimisticStart = 'endStatements' in start ? start : null
    this.#state = this.hasBegunOptimistic ? 'optimistic' : 'held'
    this.#link = link
    this.#settings = settings
    this.#client = client
    if (this.isHeld) this.#keepRenewing(settings.holdMs)
  }

  get hasBegunOptimistic(): boolean {
    return this.#optimisticStart !== null
  }

  /** Whether the transaction has not asked for the lock yet. */
  get isOptimistic(): boolean {
    return this.#state === 'optimistic'
  }

  get isQueued(): boolean {
    return this.#state === 'queued'
  }

  get isHeld(): boolean {
    return this.#state === 'held'
  }

  /** Whether to call `regain`. Not too often: the transaction may await a write that it blocks. */
  get shouldRegain(): boolean {
    if (this.isOptimistic) return this.replays > optimisticReplaysMax
    return this.#state === 'lapsed' && this.#link.runtime.now() >= this.#regainedAt + leaseMs
  }

  /**
   * Retakes an expired lock; without it, each concurrent write forces a replay of all statements.
   * Waits only briefly, as the holder may be waiting for this transaction. Renewals keep trying.
   * Resolves with the index that the next statements must see.
   */
  async regain({ leftMs, signal }: Deadline): Promise<number> {
    const timeoutMs = Math.max(1, Math.min(leaseMs, leftMs / 2))
    const deadline = this.#link.startDeadline({ timeoutMs, signal })
    if (this.isOptimistic) {
      return await deadline.within(this.#joinQueue(), 'the write lock is busy').catch(() => 0)
    }
    const grant = await this.#ask(deadline).catch(() => null)
    this.#hold()
    return grant?.index ?? 0
  }

  /** Releases the lock, so that a transaction for which this one must wait can have it. */
  suspend(): void {
    if (this.isHeld) this.#giveUp('lapsed')
  }

  /** Retakes the lock after `suspend`. Resolves with the index that later statements must see. */
  async resume(deadline: Deadline): Promise<number> {
    if (this.#state !== 'lapsed') return 0
    const { index } = await this.#ask(deadline)
    this.fullHoldsLeft += 1
    this.#hold()
    return index
  }

  /** Asks for the lock until the grant, the commit or the end. Resolves with the grant's index. */
  async #joinQueue(): Promise<number> {
    const asking = new AbortController()
    const { signal } = asking
    this.#stopAsking = () => asking.abort()
    const deadline = this.#link.startDeadline({ timeoutMs: Infinity, signal })
    const grant = await this.#ask(deadline, 'queued')
    if (!signal.aborted) this.#hold()
    return grant.index
  }

  /** Lets this client's holder commit first: many parked commits would keep it from the leader. */
  async yieldToOwnHolder(): Promise<void> {
    const holder = this.#client.lastLock()
    const tenureEnded = holder === null ? null : holder.#tenureEnded
    if (tenureEnded) await waitAtMost(this.#link.runtime, parkMsMax, tenureEnded)
  }

  /**
   * Waits for the lock on behalf of an optimistic commit. After a timeout, the commit goes ahead of
   * any holder that is not exclusive, as a plain write does.
   */
  async takeForCommit(deadline: Deadline): Promise<void> {
    // An abort can have ended the transaction.
    if (this.#state === 'left') return
    this.#stopAsking()
    try {
      await this.#ask(deadline)
    } catch (error) {
      const isTimeout = (error as KontikiError).code === 'TIMEOUT'
      if (isTimeout && (await this.#client.mayGoAhead(deadline.signal))) return
      throw error
    }
    this.#hold()
  }

  /** Ends the trial in the member's copy, for the commit or for good. */
  endStatements(): void {
    this.#endTenure()
    this.#link.endOwnTrial(this.ticket)
    this.#optimisticStart?.endStatements()
  }

  /** Records a commit until the turn after its end, in which its caller continues. */
  followCommit(commit: Promise<unknown>): void {
    const afterCaller = (): Promise<void> => nextTurn(this.#link.runtime)
    const applied = (): Promise<void> => {
      this.#hasPassedOn = this.#grantTerm !== undefined && this.#term() === this.#grantTerm
      return afterCaller()
    }
    this.commitSeen = commit.then(applied, afterCaller).then(() => {
      this.commitSeen = null
    })
  }

  /** Releases the lock and ends the trial, which may have run on the leader. */
  leave(hasUsedLeader = true): void {
    if (this.hasBegunOptimistic) this.endStatements()
    if (this.isOptimistic && !hasUsedLeader) this.#enter('left')
    else this.#giveUp('left')
  }

  #ask(deadline: Deadline, state: 'queued' | 'regaining' = 'regaining'): Promise<Grant> {
    this.#enter(state)
    this.#optimisticStart?.endStatements()
    return this.#client.waitForLock(deadline)
  }

  #hold(): void {
    // If the transaction has ended during the wait, the grant may have followed its release.
    if (this.#state === 'left') {
      this.#release(undefined)
      return
    }
    const { claim, holdMs } = this.#settings
    const isBrief = claim === '' && this.fullHoldsLeft-- <= 0
    if (isBrief) this.#regainedAt = this.#link.runtime.now()
    this.#enter('held')
    this.#keepRenewing(isBrief ? Math.min(holdMs, regainedHoldMs) : holdMs)
  }

  /** A new leader takes a claim in a request as the sign that the ticket was the last holder. */
  get #claim(): string | undefined {
    return this.isHeld && !this.#hasPassedOn ? this.#settings.claim : undefined
  }

  #term(): number | undefined {
    return this.#link.ownCopy()?.term()
  }

  #enter(next: State): void {
    const isAllowed = transitions[this.#state].includes(next)
    assert(isAllowed, `a write lock that is ${this.#state} does not become ${next}`)
    this.#state = next
  }

  #giveUp(next: 'lapsed' | 'left'): void {
    const claim = this.#claim
    this.#enter(next)
    this.#stopAsking()
    this.#stopRenewing()
    this.#endTenure()
    this.#release(claim)
  }

  #release(claim: string | undefined): void {
    const release = (): void => this.#link.release(this.ticket, claim)
    // Wait for a renewal in flight, which would otherwise take the write lock again.
    if (this.#renewal === null) release()
    else void this.#renewal.then(release)
  }

  #keepRenewing(holdMs: number): void {
    this.#grantTerm = this.#term()
    this.#tenureEnded = new Promise((resolve) => {
      this.#endTenure = () => {
        this.#tenureEnded = null
        resolve()
      }
    })
    const renewed = (): void => {
      this.#renewal = null
    }
    this.#stopRenewing = repeat(this.#link.runtime, renewEveryMs, () => {
      assert(this.isHeld, 'only a write lock that is held is renewed')
      if (this.idleMs() >= holdMs) this.#giveUp('lapsed')
      else this.#renewal ??= this.#renew().then(renewed, renewed)
    })
  }

  async #renew(): Promise<void> {
    const limits = { timeoutMs: leaseMs }
    const keep = () =>
      this.#link.ask({ kind: 'keep', ticket: this.ticket, claim: this.#claim }, limits)
    const answer = (await keep()) as KeepAnswer
    // If writes went ahead of this idle transaction, do not make them wait for it again.
    const isIdle = this.#claim === '' && this.idleMs() > renewEveryMs
    if (answer === null || (answer === 'notHeld' && isIdle)) return
    await this.#link.holdWrites(limits)
    await keep()
  }
}
