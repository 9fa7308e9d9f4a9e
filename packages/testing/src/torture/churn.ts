/**
 * Membership changes during the faults: servers are added, removed and replaced, and leadership is
 * transferred. There is one change at a time, and each one is repeated until it succeeds.
 */

import { sleep } from '@kontiki/server/internal/cli/signals.js'
import { type Admin, KontikiError, OptionError, openAdmin } from 'kontiki'
import type { Random } from 'kontiki/internal/base/random.js'
import { sleepUnlessAborted } from '../process/index.ts'
import type { TortureCluster } from './cluster.ts'
import type { Observations } from './observation.ts'

type ChangeKind = 'add' | 'remove' | 'replace' | 'transfer'

export type ChurnCounts = Readonly<Record<ChangeKind, number>> & {
  /** Number of attempts that failed and were repeated. */
  readonly attemptsFailed: number
}

/** Spare server slots: one for an added member, and one for the replacement of a member. */
export const spareSlotCount = 2

/** Time limit of one attempt at a membership change. A failed attempt is repeated. */
const attemptTimeoutMs = 10_000

/** Time limit of a leadership transfer, which takes about as long as an election. It may fail. */
const transferTimeoutMs = 3000

const retryAfterMs = 100

export class Churn {
  readonly #cluster: TortureCluster
  readonly #random: Random
  readonly #recoveryMs: number
  readonly #admin: Admin
  /** The members after all completed changes. */
  readonly #members: string[]
  /** The minimum number of members. */
  readonly #membersMin: number
  readonly counts: Record<keyof ChurnCounts, number>
  /** The first changes of a run: one of each kind, so that even a one-minute run has all kinds. */
  readonly #firstChanges: ChangeKind[] = ['replace', 'add', 'transfer', 'remove']

  /** `recoveryMs`: how long a change may take after the last fault has ended. */
  constructor(cluster: TortureCluster, random: Random, recoveryMs: number) {
    this.#cluster = cluster
    this.#random = random
    this.#recoveryMs = recoveryMs
    this.#admin = openAdmin({ servers: cluster.addresses })
    this.#members = cluster.occupiedSlots.map((slot) => cluster.idAt(slot) as string)
    this.#membersMin = this.#members.length
    this.counts = { add: 0, remove: 0, replace: 0, transfer: 0, attemptsFailed: 0 }
  }

  /** Changes the membership until `over` aborts. Rejects if the last change cannot be completed. */
  async run(over: AbortSignal, longestRestMs: number): Promise<void> {
    try {
      while (!over.aborted) {
        await this.#applyChange(this.#pickChange(), over)
        if (this.#firstChanges.length > 0) continue
        await sleepUnlessAborted(over, this.#random.integer(0, longestRestMs))
      }
    } finally {
      await this.#admin.close()
    }
  }

  #pickChange(): ChangeKind {
    const first = this.#firstChanges.shift()
    if (first !== undefined) return first
    const resize = this.#members.length > this.#membersMin ? 'remove' : 'add'
    return this.#random.pick(['replace', 'replace', resize, 'transfer'])
  }

  async #applyChange(kind: ChangeKind, over: AbortSignal): Promise<void> {
    switch (kind) {
      case 'transfer':
        return this.#transfer()
      case 'add': {
        const { id, address } = await this.#cluster.startJoiningServer()
        await this.#retryUntilDone(`add ${id}`, over, (settings) => {
          return this.#admin.addServer(id, address, settings)
        })
        this.#members.push(id)
        break
      }
      case 'remove': {
        const old = this.#pickMember()
        await this.#retryUntilDone(`remove ${old}`, over, (settings) => {
          return this.#admin.removeServer(old, settings)
        })
        await this.#retire(old)
        break
      }
      case 'replace': {
        const old = this.#pickMember()
        const { id, address } = await this.#cluster.startJoiningServer()
        await this.#retryUntilDone(`replace ${old} by ${id}`, over, (settings) => {
          return this.#admin.replaceServer(old, id, address, settings)
        })
        this.#members.push(id)
        await this.#retire(old)
      }
    }
    this.counts[kind] += 1
  }

  async #transfer(): Promise<void> {
    const to = this.#random.chance(0.5) ? this.#pickMember() : null
    try {
      await this.#admin.transferLeadership(to, { timeoutMs: transferTimeoutMs })
      this.counts.transfer += 1
      this.#cluster.note(`the leadership was transferred to ${to ?? 'another server'}`)
    } catch (error) {
      this.#recordFailure(`transfer the leadership to ${to ?? 'any server'}`, error)
    }
  }

  /** Repeats a change until it succeeds. */
  async #retryUntilDone(
    description: string,
    over: AbortSignal,
    attempt: (settings: { readonly timeoutMs: number }) => Promise<unknown>,
  ): Promise<void> {
    let overAt: number | null = null
    for (;;) {
      try {
        await attempt({ timeoutMs: attemptTimeoutMs })
        this.#cluster.note(`done: ${description}`)
        return
      } catch (error) {
        this.#recordFailure(description, error)
        if (over.aborted) overAt ??= performance.now()
        if (overAt !== null && performance.now() > overAt + this.#recoveryMs) throw error
      }
      await sleep(retryAfterMs)
    }
  }

  #recordFailure(description: string, error: unknown): void {
    if (!(error instanceof KontikiError) || error instanceof OptionError) throw error
    this.counts.attemptsFailed += 1
    this.#cluster.note(`not done: ${description}: ${error.code}: ${error.message}`)
  }

  async #retire(id: string): Promise<void> {
    this.#members.splice(this.#members.indexOf(id), 1)
    await this.#cluster.retire(id)
  }

  #pickMember(): string {
    return this.#random.pick(this.#members)
  }
}

/*
 * Checks that a run with `--churn` had membership changes, shortened logs, snapshots sent to new
 * servers, and changes of leader. Without them, the run would pass without testing anything.
 */

/** Shorter runs skip the check: they have few membership changes, as these wait out faults. */
const churnExpectedAfterSeconds = 60

/**
 * Returns a line for each expected event that did not happen. `sights` are the observations at the
 * time when the clients stopped.
 */
export function checkChurnCoverage(
  churn: ChurnCounts | null,
  sights: Observations,
  workedMs: number,
): string[] {
  // Rounded, since a timer may fire slightly early.
  const seconds = Math.round(workedMs / 1000)
  if (churn === null || seconds < churnExpectedAfterSeconds) return []
  const happened = {
    'no server was added': churn.add,
    'no server was removed': churn.remove,
    'no server was replaced': churn.replace,
    'no snapshot was taken': sights.snapshotsTaken,
    'no new server received a snapshot': sights.snapshotsInstalled,
    'the leader never changed': sights.leaders - 1,
  }
  return Object.entries(happened)
    .filter(([, count]) => count <= 0)
    .map(([what]) => `${what} within ${seconds} s of churn`)
}
