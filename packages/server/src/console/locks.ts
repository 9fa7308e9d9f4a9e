/**
 * Finds locks and elections, and reports those that are stuck. The store has no list of them, but
 * the key of each candidate ends with the id of its lease. It has no times either, so a lock is
 * held "at least" since it was first seen here.
 */
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { Pace, type Steps } from 'kontiki/internal/base/steps.js'
import { clusterMember, type KeyValue } from 'kontiki/internal/store'
import { LockQueue, type RunningStore } from 'kontiki/internal/store-api'
import { base64, leaseName, previewOf, readRange, tasksPrefix } from './keys.ts'
import { firstFew, timesOf } from './leases.ts'
import type { LockCandidate, LockList, LockRow, ShownFinding } from './messages.ts'

/** The limits of one search. */
const leasesMax = 100_000
const keysOfLeaseMax = 100
const keyLengthMax = 4096
const locksMax = 100
const waitersMax = 5

/** The pause after a search is this many times as long as its work. */
const pauseFactor = 20

/** A wait for the same holder is a note after the first time, and a fault after the second. */
const notedAfterMs = 1500
const stuckAfterMs = 60_000

export class LockSearch {
  list: LockList = { rows: [], isComplete: true }
  readonly #member: RunningStore
  #running: Promise<void> | null = null
  #nextAt = 0

  constructor(member: RunningStore) {
    this.#member = member
  }

  /** Searches again, unless the last search was too recent for the work that it took. */
  refresh(): Promise<void> {
    if (performance.now() < this.#nextAt) return Promise.resolve()
    this.#running ??= this.#search().finally(() => {
      this.#running = null
    })
    return this.#running
  }

  async #search(): Promise<void> {
    const member = this.#member
    const began = performance.now()
    const { names, isComplete } = await member.inTurns(lockNames(member))
    const rows: Promise<LockRow>[] = []
    for (const name of names.slice(0, locksMax)) {
      const query = { ...new LockQueue(member, name).oldest, limit: 1 + waitersMax }
      const { entries, count } = await readRange({ member, user: clusterMember }, query)
      const [holder, ...waiters] = entries
      if (holder !== undefined) rows.push(this.#rowOf(name, holder, waiters, count - 1))
    }
    this.#nextAt = performance.now() + pauseFactor * (performance.now() - began)
    this.list = {
      rows: await Promise.all(rows),
      isComplete: isComplete && names.length <= locksMax,
    }
  }

  async #rowOf(
    bytes: Buffer,
    first: KeyValue,
    others: readonly KeyValue[],
    waiterCount: number,
  ): Promise<LockRow> {
    const [name, holder, waiters] = [base64(bytes), candidateOf(first), others.map(candidateOf)]
    const before = this.list.rows.find((row) => {
      return row.name === name && row.holder.createRevision === holder.createRevision
    })
    const isTask = bytes.toString().startsWith(tasksPrefix)
    const isElection = [first, ...others].every(({ value }) => value.length > 0)
    return {
      name,
      kind: isTask ? 'task' : isElection ? 'election' : 'lock',
      holder,
      waiterCount,
      waiters,
      heldSince: before?.heldSince ?? Date.now(),
      contendedSince: waiterCount === 0 ? null : (before?.contendedSince ?? Date.now()),
      times: waiterCount === 0 ? null : await timesOf(this.#member, first.leaseId),
    }
  }
}

/** Returns the names of the locks, those with the most candidates first. */
function* lockNames({ machine }: RunningStore): Steps<{ names: Buffer[]; isComplete: boolean }> {
  const pace = new Pace()
  const counts = new Map<string, number>()
  let leases = 0
  for (const { leaseId, keys } of machine.leases()) {
    if (++leases > leasesMax) break
    const some = firstFew(keys ?? [], keysOfLeaseMax)
    const end = `/${leaseId.toString(16)}`
    for (const key of some.filter((one) => one.length <= keyLengthMax && one.endsWith(end))) {
      const name = key.slice(0, -end.length)
      counts.set(name, (counts.get(name) ?? 0) + 1)
    }
    if (pace.spend(4 + some.length)) yield
  }
  const contended = [...counts.keys()].filter((name) => counts.get(name) !== 1)
  const first = new Set([...contended.slice(0, locksMax), ...firstFew(counts.keys(), locksMax + 1)])
  const names = [...first].map((name) => Buffer.from(name, 'latin1'))
  return { names, isComplete: leases <= leasesMax }
}

function candidateOf({ key, value, createRevision, leaseId }: KeyValue): LockCandidate {
  return { key: base64(key), value: previewOf(value), createRevision, lease: leaseName(leaseId) }
}

/** Returns the name of a lock for a line of text. */
export function lockTitle({ kind, name }: LockRow): string {
  const text = printable(Buffer.from(name, 'base64').toString())
  return `the ${kind === 'election' ? kind : 'lock'} "${text.replace(/^(.{60}).+/u, '$1…')}"`
}

/** Reports a lock with waiters if its holder is gone, or keeps it for long. */
export function lockFindings(lock: LockRow, now: number): ShownFinding[] {
  const { kind, holder, times, waiterCount, contendedSince } = lock
  if (contendedSince === null) return []
  const waiting = counted(waiterCount, 'client waits', 'clients wait')
  const found = (weight: ShownFinding['weight'], why: string): ShownFinding[] => {
    const state = weight === 'fault' ? 'is stuck' : 'may be stuck'
    return [{ server: null, weight, lock, text: `${lockTitle(lock)} ${state}: ${waiting}, ${why}` }]
  }
  if (holder.lease === null) return found('fault', 'and the key that holds it never expires')
  // Clients renew a lease after a third of its time.
  if (times?.remainingMs != null && times.remainingMs < (times.ttlSeconds * 1000) / 2) {
    const left = Math.ceil(times.remainingMs / 1000)
    return found('fault', `and the holder does not renew its lease, which ends in ${left} s`)
  }
  // The other candidates of an election or a task are meant to wait.
  const waitedMs = now - contendedSince
  if (kind !== 'lock' || waitedMs < notedAfterMs) return []
  const why = `and the holder has kept it for at least ${Math.floor(waitedMs / 1000)} s`
  return found(waitedMs < stuckAfterMs ? 'note' : 'fault', why)
}
