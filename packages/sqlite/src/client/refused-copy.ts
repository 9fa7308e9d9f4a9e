/**
 * Reports to `ready` that its member's repair needs an operator. A leader sends no copy of
 * its database while the other members' rows differ, and compares them before each attempt. The
 * waiting member applies no entries, so it reads the reports of those comparisons from the leader.
 */
import type { DiskCalls, DiskMember } from 'kontiki'
import { warnOnce } from 'kontiki/internal/api/settings/index.js'
import { type Runtime, repeat } from '../engine/runtime.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { SqlError } from '../sql/errors.ts'
import type { Route } from './route.ts'

const checkEveryMs = 1000
const queryTimeoutMs = 10_000

/** After one comparison with a difference, a majority may still repair the member that differs. */
const differingComparisonsMax = 2

/** Returns one row for each side of each comparison that has found a difference. */
const sidesSql = `SELECT run, json_group_array(member) FROM _kontiki_reports WHERE run IN (
    SELECT run FROM _kontiki_reports WHERE members <> '[]' GROUP BY run
    HAVING count(DISTINCT sum) > 1)
  GROUP BY run, sum ORDER BY max(id)`

/** The watch of each route that has a member. */
export const refusedCopyWatches: WeakMap<Route, RefusedCopyWatch> = new WeakMap()

export class RefusedCopyWatch {
  readonly #calls: DiskCalls
  readonly #server: DiskMember['server']
  readonly #runtime: Runtime
  /** The functions that report a refusal to the current waits. All waits share one watch. */
  readonly #waits = new Set<(error: Error) => void>()
  #stopWatching = (): void => {}

  constructor(calls: DiskCalls, server: DiskMember['server'], runtime: Runtime) {
    this.#calls = calls
    this.#server = server
    this.#runtime = runtime
  }

  /**
   * Settles like `wait`, or rejects with `DIVERGED` once the leader keeps refusing the copy. A wait
   * without a timeout only warns: an error would end its program, and so cost the cluster a voter.
   */
  unlessRefused(wait: Promise<void>, timeoutMs: number = Infinity): Promise<void> {
    const warn = ({ message }: Error): void => warnOnce('KONTIKI_COPY_REFUSED', message)
    let fail: (error: Error) => void
    return new Promise<void>((resolve, reject) => {
      fail = timeoutMs === Infinity ? warn : reject
      this.#waits.add(fail)
      if (this.#waits.size === 1) this.#stopWatching = this.#watch()
      wait.then(resolve, reject)
    }).finally(() => {
      this.#waits.delete(fail)
      if (this.#waits.size === 0) this.#stopWatching()
    })
  }

  /** Counts the comparisons with differences, for as long as this member applies no entry. */
  #watch(): () => void {
    let stalledAt: number | null = null
    /** The comparisons from before the stall, whose differences may have been repaired since. */
    let earlierRuns: Set<string> | null = null
    let isChecking = false
    const check = async (): Promise<void> => {
      const { lastApplied, leaderId } = this.#server.status()
      if (lastApplied !== stalledAt) {
        stalledAt = lastApplied
        earlierRuns = null
        return
      }
      // A leader waits for no copy, and the query would start a helper process.
      if (leaderId === null || leaderId === this.#server.id) return
      const sidesByRun = await this.#readDifferences()
      earlierRuns ??= new Set(sidesByRun.keys())
      for (const run of earlierRuns) sidesByRun.delete(run)
      if (sidesByRun.size < differingComparisonsMax) return
      if (this.#server.status().lastApplied !== stalledAt) return
      const error = refusedCopyError(this.#server.id, [...sidesByRun.values()].at(-1) ?? [])
      for (const fail of this.#waits) fail(error)
    }
    const checked = (): void => {
      isChecking = false
    }
    return repeat(this.#runtime, checkEveryMs, () => {
      if (isChecking) return
      isChecking = true
      check().then(checked, checked)
    })
  }

  /** Returns the sides of each comparison that has found a difference, the latest one last. */
  async #readDifferences(): Promise<Map<string, string[]>> {
    const query = encode([sidesSql, [], false, queryTimeoutMs])
    const answer = await this.#calls.query(query, { timeoutMs: queryTimeoutMs })
    const [, rows] = decodeResponse(answer) as PackedTable
    const sidesByRun = new Map<string, string[]>()
    for (const [run, members] of rows as [string, string][]) {
      const side = JSON.parse(members).sort().join(', ')
      sidesByRun.set(run, [...(sidesByRun.get(run) ?? []), side].sort())
    }
    return sidesByRun
  }
}

function refusedCopyError(id: string, sides: readonly string[]): SqlError {
  return new SqlError(
    'DIVERGED',
    `server ${id} gets no copy of the database, because the rows of the other members differ: ` +
      `${sides.join(' against ')}; see "Choose the right data" in ` +
      'docs/operations/data-directories.md',
  )
}
