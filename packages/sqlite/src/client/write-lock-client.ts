/**
 * The client's side of the write lock. A transaction waits for the lock at the leader, and sets the
 * replicated hold flag. While that flag is set, plain writes (those outside of transactions) wait
 * for the write lock too.
 */
import { Deadline } from 'kontiki/internal/library'
import { SqlError } from '../engine/errors.ts'
import type { Grant, TakeRequest, Ticket, WriteLockAnswer } from '../engine/requests.ts'
import { repeat } from '../engine/runtime.ts'
import { leaseMs } from '../engine/write-lock-queue.ts'
import { ask, isUnknownToServer, type OwnRequests, type Route, waitForIndex } from './route.ts'
import { holdWrites, releaseWriteLock, WriteLock, type WriteLockSettings } from './write-lock.ts'

/** Attempts of `begin` while transactions are not activated. A long wait could block a deploy. */
const activationAttempts = 12
const activationPauseMs = 250

/** How often a transaction that holds the write lock checks why its member's copy is behind. */
const stallCheckMs = 250

export interface WaitingWrite {
  /** Writes that wait together run in the order of these numbers. */
  readonly number: number
  deadline: Deadline
  /** How much longer the write waits for transactions that are not exclusive. */
  patienceMs: number
}

export class WriteLockClient {
  /** The last write sent without the lock. Later writes queue behind it, in case it is rejected. */
  lastAttempt: Promise<unknown> | null = null
  readonly #route: Route
  readonly #clientName: string
  #ticketCount = 0
  /** An index that the member's copy cannot reach for now, as on a full disk; otherwise null. */
  #stalledIndex: number | null = null
  #earlyHold: Promise<EarlyHold | null> | null = null
  #writes: WaitingWrites | null = null

  constructor(route: Route) {
    this.#route = route
    this.#clientName = route.runtime.newId()
  }

  get hasWaitingWrites(): boolean {
    return this.#writes?.isWaiting === true
  }

  /** Whether plain writes must wait; undefined if this client cannot know without a request. */
  get areWritesHeld(): boolean | undefined {
    try {
      return this.hasWaitingWrites || this.#route.copy?.requests?.isHeld()
    } catch {
      // The local file is being repaired. Keep writing, like a client without a local copy.
      return undefined
    }
  }

  /** The name of the exclusive transaction for which plain writes wait, if any. */
  get blockerName(): string | null {
    return this.#writes?.isWaiting ? this.#writes.blockerName : null
  }

  /** Lets the waiting writes go ahead of any transaction that is not exclusive. */
  letWritesGoAhead(): void {
    this.#writes?.letWritesGoAhead()
  }

  newTicket(): Ticket {
    return `${this.#clientName}/${++this.#ticketCount}`
  }

  /** Like `take`, but retries briefly while the cluster has not activated transactions yet. */
  async beginTransaction(deadline: Deadline, settings: WriteLockSettings): Promise<WriteLock> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.take(deadline, settings)
      } catch (error) {
        if (!isUnknownToServer(error)) throw error
      }
      if (attempt === activationAttempts || deadline.leftMs <= 2 * activationPauseMs) {
        const remedy = 'all members must run a release of Kontiki that has them'
        throw new SqlError('NOT_ACTIVE', `interactive transactions are not active yet: ${remedy}`)
      }
      await deadline.pause(activationPauseMs)
    }
  }

  /**
   * Resolves when a transaction has the write lock, and a member's own copy has all earlier writes.
   */
  async take(deadline: Deadline, settings: WriteLockSettings): Promise<WriteLock> {
    const route = this.#route
    if (this.#stalledIndex !== null) {
      await waitForIndex(route, this.#stalledIndex, deadline)
      this.#stalledIndex = null
    }
    const ticket = this.newTicket()
    const request = { kind: 'take', ticket, isWrite: false, claim: settings.claim } as const
    let behind: string | null = null
    const onWait = (name: string): void => {
      behind = name || 'other transactions'
    }
    const own = route.copy?.requests
    if (own && this.areWritesHeld === false) {
      this.#earlyHold ??= setHoldFlagEarly(route, own, deadline).finally(() => {
        this.#earlyHold = null
      })
    }
    const [index, dateMs] = await waitForLock(
      route,
      request,
      deadline,
      onWait,
      this.#earlyHold,
    ).catch((error) => {
      releaseWriteLock(route, ticket)
      if (behind === null || error.code !== 'TIMEOUT') throw error
      const problem = `the transaction got no write lock in time, and has waited for ${behind}`
      throw deadline.error(`${problem}: keep transactions short, or raise timeoutMs`)
    })
    const lock = new WriteLock(route, ticket, dateMs, settings, (time) =>
      waitForLock(route, request, time, onWait),
    )
    try {
      if (await this.#catchesUp(index, deadline)) return lock
    } catch (error) {
      lock.leave()
      throw error
    }
    // Wait without the lock, or this member would stop the transactions of all others.
    this.#stalledIndex = index
    lock.leave()
    return this.take(deadline, settings)
  }

  /** Waits until the member's copy has applied `index`. Gives up if the member is unhealthy. */
  #catchesUp(index: number, deadline: Deadline): boolean | Promise<boolean> {
    const route = this.#route
    if (this.#stalledIndex !== null) return false
    const reaching = waitForIndex(route, index, deadline)
    if (reaching === undefined) return true
    return new Promise((resolve, reject) => {
      const stop = repeat(route.runtime, stallCheckMs, () => {
        if (route.problem?.()) resolve(false)
      })
      reaching.then(() => resolve(true), reject).finally(stop)
    })
  }

  /**
   * Runs a step of a plain write under the write lock. After `patienceMs`, the write goes ahead of
   * any transaction that is not exclusive.
   */
  withLock<Result>(write: WaitingWrite, run: () => Promise<Result>): Promise<Result> {
    if (!this.#writes?.isWaiting) {
      this.#writes = new WaitingWrites(this.#route, this.newTicket(), this.lastAttempt)
    }
    return this.#writes.add(write, run)
  }
}

/** The plain writes of one client that wait together, and then run together. */
class WaitingWrites {
  isWaiting = true
  readonly #route: Route
  readonly #ticket: Ticket
  readonly #stop = new AbortController()
  /** The function that wakes each unfinished write, by the write's sequence number. */
  readonly #writes = new Map<number, (error?: unknown) => void>()
  /** The name of the exclusive transaction ahead, or ''; null until the leader has answered. */
  #exclusiveName: string | null = null
  #isOverdue = false

  constructor(route: Route, ticket: Ticket, earlier: Promise<unknown> | null) {
    this.#route = route
    this.#ticket = ticket
    const untilStopped = Deadline.start({ signal: this.#stop.signal }, route.runtime)
    const wait = () =>
      waitForLock(
        route,
        { kind: 'take', ticket, isWrite: true, claim: '' },
        untilStopped,
        (name) => {
          // Keep the previous name: a new leader reports none until the holder renews its lock.
          this.#exclusiveName = name || (this.#exclusiveName ?? '')
          this.#goAheadIfOverdue()
        },
      )
    Promise.resolve(earlier)
      .then(wait, wait)
      .then(
        () => this.#endWait(),
        (error) => this.#endWait(error),
      )
  }

  get blockerName(): string | null {
    return this.#exclusiveName
  }

  letWritesGoAhead(): void {
    this.#isOverdue = true
    this.#goAheadIfOverdue()
  }

  async add<Result>(
    { number, deadline, patienceMs }: WaitingWrite,
    run: () => Promise<Result>,
  ): Promise<Result> {
    let endWait = (_?: unknown): void => {}
    const waited = new Promise<unknown>((resolve) => {
      endWait = resolve
    })
    const overdue = (): void => this.letWritesGoAhead()
    const cancel = patienceMs < Infinity ? this.#route.runtime.after(patienceMs, overdue) : null
    this.#writes.set(number, endWait)
    try {
      const error = await deadline.within(waited, '').catch(() => {
        const what = this.#exclusiveName || 'a transaction, a migration or a leader'
        return deadline.error(`the write has waited for ${what}, and was not applied`)
      })
      if (error !== undefined) throw error
      return await run()
    } finally {
      cancel?.()
      this.#writes.delete(number)
      if (this.#writes.size === 0) {
        this.#endWait()
        releaseWriteLock(this.#route, this.#ticket)
      }
    }
  }

  /** Lets all writes proceed once one is overdue, so the open transaction replays only once. */
  #goAheadIfOverdue(): void {
    if (this.#isOverdue && this.#exclusiveName === '') this.#endWait()
  }

  #endWait(error?: unknown): void {
    if (!this.isWaiting) return
    this.isWaiting = false
    this.#stop.abort()
    // Sort into call order, since a write that the hold flag rejected may have joined late.
    for (const [, endWait] of [...this.#writes].sort(([a], [b]) => a - b)) endWait(error)
  }
}

/** Returns whether the hold flag, set in advance, is valid for a lock granted at `grantIndex`. */
type EarlyHold = (grantIndex: number) => boolean

/** Sets the hold flag while the write lock is being requested, which saves two round trips. */
async function setHoldFlagEarly(
  route: Route,
  own: OwnRequests,
  deadline: Deadline,
): Promise<EarlyHold | null> {
  try {
    const { term } = own.status()
    // Trust the flag for only half a lease, since the lock is not renewed during this wait.
    const lateAt = route.runtime.now() + leaseMs / 2
    // Yield first, so that the flag does not overtake a write that the program has just started.
    await new Promise<void>((resolve) => route.runtime.soon(resolve))
    const index = await holdWrites(route, deadline.settings)
    await waitForIndex(route, index, deadline)
    return (grantIndex) =>
      grantIndex < index && own.status().term === term && route.runtime.now() < lateAt
  } catch {
    // Ignore the failure: the client retries once it has the write lock, and reports errors then.
    return null
  }
}

/** Asks until the ticket has the write lock. `onWait` gets the name of an exclusive holder. */
async function waitForLock(
  route: Route,
  request: TakeRequest,
  deadline: Deadline,
  onWait: (claim: string) => void,
  holding: Promise<EarlyHold | null> | null = null,
): Promise<Grant> {
  do {
    const answer = (await ask(route, request, deadline.settings)) as WriteLockAnswer
    if (answer === 'wait') onWait('')
    else if (answer === 'notLeader') await holdWrites(route, deadline.settings)
    else if ('behind' in answer) onWait(answer.behind)
    else {
      const [index, , isHeld] = answer
      if (isHeld || request.isWrite) return answer
      const covers = holding && (await deadline.within(holding, 'the transaction could not begin'))
      if (covers?.(index)) return answer
      // Set the hold flag and ask again, because a new leader honours the lock only if the flag is
      // set.
      await holdWrites(route, deadline.settings)
    }
  } while (!deadline.isOver)
  throw deadline.error('the transaction could not begin')
}
