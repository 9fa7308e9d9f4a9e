/**
 * The periodic maintenance of a store: it expires leases and keys, and compacts the history. The
 * retention time of the history bounds the memory, and lets a watch resume after an interruption
 * that is shorter than that time.
 */
import { defineLimit } from '../../base/limits.ts'
import type { Steps } from '../../base/steps.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { QuotaWarnings } from './quota-warnings.ts'
import type { StoreCommand, StoreStats } from './requests.ts'
import type { StoreMachine } from './store-machine.ts'

/** The history is compacted this many times within its retention time. */
const compactionsPerRetention = 10

/** How often a server checks for expired leases and history. */
const tickMs: Milliseconds = 250

/** The maximum number of pending lease revocations, so that clients' commands fit in between. */
const revocationsMax = defineLimit('leases.revocationsMax', 512, 2)

/** Memory is freed after a compaction in slices of at most this time, and this many steps. */
const reclaimSliceMs: Milliseconds = 4
const reclaimStepsMax = defineLimit('store.reclaimStepsMax', 256, 2)

/** What the upkeep needs from the process of its server. */
interface UpkeepHost {
  now(): Milliseconds
  /** Returns the milliseconds since 1970. Without it, the store refuses keys that expire. */
  readonly wallClock?: () => Milliseconds
  /** Starts a timer, and returns the function that cancels it. */
  after(ms: Milliseconds, action: () => void): () => void
  isLeader(): boolean
  readonly warn?: (code: string, text: string) => void
  /** Calls `done` when the command is applied or has failed. */
  propose(command: StoreCommand, done: () => void): void
}

/** The commands that the leader proposes without a request. */
export class StoreUpkeep {
  readonly #machine: StoreMachine
  readonly #compaction: PeriodicCompaction
  readonly #warnings = new QuotaWarnings()
  readonly #quotaBytes: number
  readonly #keptQuotaBytes: number

  /** The leader sets the store's quota to `quotaBytes`, unless it is `keptQuotaBytes` already. */
  constructor(
    machine: StoreMachine,
    historyMs: Milliseconds,
    quotaBytes: number,
    historyRevisions = 0,
    keptQuotaBytes: number = quotaBytes,
  ) {
    this.#machine = machine
    this.#compaction = new PeriodicCompaction(historyMs, historyRevisions)
    machine.keepsHistory = historyMs === Infinity
    this.#quotaBytes = quotaBytes
    this.#keptQuotaBytes = keptQuotaBytes
  }

  /** Starts the periodic upkeep. Call it on every server. Returns the function that stops it. */
  start(host: UpkeepHost, everyMs: Milliseconds = tickMs): () => void {
    let waiting = 0
    let tickedAt = host.now()
    const expire = this.#startExpiry(host)
    const free = this.#startReclaiming(host)
    const next = (isExtra: boolean = false): void => {
      const [now, wanted] = [host.now(), revocationsMax() - waiting]
      const isTick = !isExtra || now >= tickedAt + everyMs
      if (isTick) tickedAt = now
      const commands = isTick
        ? this.tick(now, host.isLeader(), wanted)
        : this.#machine.tick(now, wanted)
      waiting += commands.length
      for (const command of commands) host.propose(command, () => waiting--)
      expire()
      if (isTick && host.warn) this.#warnings.check(now, this.#machine.describe(), host.warn)
      const isRenewing = this.#machine.watches.renewals.wakeDue(now)
      const isBehind = free() || this.#machine.hasLeasesDue || isRenewing
      cancel = host.after(isBehind ? 1 : everyMs, () => next(isBehind))
    }
    let cancel = host.after(everyMs, () => next())
    return () => cancel()
  }

  /**
   * Returns the function that frees some memory of the last compaction, on any server. That
   * function returns true if there is more to free.
   */
  #startReclaiming(host: UpkeepHost): () => boolean {
    let freedRevision = -1
    let steps: Steps<void> | null = null
    return () => {
      const { compactRevision } = this.#machine.describe()
      if (steps === null && compactRevision !== freedRevision) {
        freedRevision = compactRevision
        steps = this.#machine.defragment()
      }
      if (steps === null) this.#machine.collect()
      const end = host.now() + reclaimSliceMs
      for (let step = 0; steps !== null && step < reclaimStepsMax() && host.now() < end; step++) {
        if (steps.next().done === true) steps = null
      }
      return steps !== null
    }
  }

  /** Gives the store its clock. Returns the function that proposes `expire` if keys are overdue. */
  #startExpiry(host: UpkeepHost): () => void {
    const clock = this.#machine.expiryClock
    let isProposing = false
    /**
     * Whether a read has begun to wait since the last `expire` was proposed, and needs a newer one.
     */
    let isAwaited = false
    const expire = (): void => {
      if (isProposing) return
      // Propose for a waiting read even if no key is overdue now: the clock may have been set back.
      const isNeeded = isAwaited || clock.hasOverdueKeys
      isAwaited = false
      if (!isNeeded || !host.isLeader()) return
      isProposing = true
      host.propose({ kind: 'expire' }, () => {
        isProposing = false
        if (isAwaited) expire()
      })
    }
    clock.wallClock = host.wallClock ?? null
    clock.onWaiting = () => {
      // Deferred, because the server cannot accept a proposal while it answers a query.
      if (!isAwaited) host.after(0, expire)
      isAwaited = true
    }
    return expire
  }

  /**
   * Returns the commands to propose now. If a command fails, it is returned again later, or another
   * one has the same effect.
   */
  tick(nowMs: Milliseconds, isLeader: boolean, revocationsWanted?: number): StoreCommand[] {
    const commands = this.#machine.tick(nowMs, revocationsWanted)
    const stats = this.#machine.describe()
    // The configured quota replaces any other, such as one from an import or a backup.
    const isReplaced = ![this.#quotaBytes, this.#keptQuotaBytes].includes(stats.quotaBytes)
    const quotaBytes = isReplaced ? this.#quotaBytes : stats.quotaBytes
    const revision = this.#compaction.tick(nowMs, { ...stats, quotaBytes })
    if (!isLeader) return commands
    if (revision !== null) commands.push({ kind: 'compact', revision })
    if (isReplaced) commands.push({ kind: 'setQuota', quotaBytes })
    return commands
  }
}

export class PeriodicCompaction {
  readonly #retentionMs: Milliseconds
  readonly #retainedRevisions: number
  /** Samples of the store's revision over time, oldest first. */
  readonly #revisionSamples: { readonly timeMs: Milliseconds; readonly revision: number }[] = []

  /**
   * Keeps all changes of the last `keptMs` and of the last `keptRevisions`, or fewer if the store
   * would otherwise reach its quota. With a time of Infinity, it never compacts.
   */
  constructor(keptMs: Milliseconds, keptRevisions = 0) {
    this.#retainedRevisions = keptRevisions
    this.#retentionMs = keptMs
  }

  /**
   * Returns the revision to compact at, or null if it is not time yet. Call it regularly on every
   * server, and propose the compaction on the leader.
   */
  tick(nowMs: Milliseconds, stats: StoreStats): number | null {
    const isShort = isShortOfSpace(stats) && this.#retentionMs !== Infinity
    const last = this.#revisionSamples.at(-1)
    if (
      last === undefined ||
      isShort ||
      nowMs - last.timeMs >= this.#retentionMs / compactionsPerRetention
    ) {
      this.#revisionSamples.push({ timeMs: nowMs, revision: stats.revision })
    }
    const old = this.#revisionSamples.findIndex(({ timeMs }) => nowMs - timeMs < this.#retentionMs)
    const olderHalf = isShort ? Math.ceil(this.#revisionSamples.length / 2) : 0
    const aged = this.#revisionSamples.splice(0, Math.max(old, olderHalf)).at(-1)?.revision ?? -1
    // A near-infinite retention has too few samples, so compact at most half of the revisions.
    const isUnmarked = this.#retentionMs >= Number.MAX_SAFE_INTEGER && !stats.isFull
    const middle = isUnmarked ? Math.ceil((stats.compactRevision + stats.revision) / 2) : Infinity
    const due = Math.min(aged, isShort ? middle : stats.revision - this.#retainedRevisions)
    // An idle store must not fill the log with compactions.
    return due > stats.compactRevision ? due : null
  }
}

/** Whether the history takes over two thirds of the quota that the current data leaves free. */
function isShortOfSpace({ bytes, historyBytes, quotaBytes }: StoreStats): boolean {
  return historyBytes > 2 * (quotaBytes - bytes)
}
