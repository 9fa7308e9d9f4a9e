/**
 * Finds locks and elections, and reports those that are stuck. The store keeps no list of locks,
 * but the key of each candidate ends with the id of its lease. The store has no timestamps either,
 * so the console reports the time since it first saw a holder.
 */
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { Pace, type Steps } from 'kontiki/internal/base/steps.js'
import { decodeHolder, LockQueue } from 'kontiki/internal/store/locks/index.js'
import {
  clusterMember,
  defaultRange,
  type KeyValue,
  lockLeaseId,
  tasksPrefix,
} from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { base64, hasUsableCopy, leaseName, previewOf, readRange } from './keys.ts'
import { firstFew, leaseTimesOf } from './leases.ts'
import type { Instance, LockCandidate, LockList, LockRow, ShownFinding } from './messages.ts'

/** Limits on how much one search for locks reads and returns. */
const leasesMax = 100_000
const keysOfLeaseMax = 100
const keyLengthMax = 4096
const locksMax = 100
const shownWaitersMax = 5
const candidatesMax = 50

/** The pause after a search is this many times as long as the search took. */
const searchPauseFactor = 20

/** A wait for one holder is a note after this time, and a fault after `stuckAfterMs`. */
const noteAfterMs = 5000
const stuckAfterMs = 60_000

export class LockSearch {
  list: LockList = { rows: [], isComplete: true }
  readonly #member: RunningStore
  #runningSearch: Promise<void> | null = null
  #nextSearchAt = 0

  constructor(member: RunningStore) {
    this.#member = member
  }

  /** Searches again, unless the pause after the last search has not ended. */
  refresh(): Promise<void> {
    const isPaused = performance.now() < this.#nextSearchAt
    if (isPaused || !hasUsableCopy(this.#member)) return Promise.resolve()
    this.#runningSearch ??= this.#search().finally(() => {
      this.#runningSearch = null
    })
    return this.#runningSearch
  }

  async #search(): Promise<void> {
    const member = this.#member
    const began = performance.now()
    const { found, isComplete } = await member.timeSlice(findLocks(member))
    const rows: Promise<LockRow>[] = []
    for (const lock of found.slice(0, locksMax)) {
      const { entries, count } = await this.#readQueue(lock)
      const [holder, ...waiters] = entries.slice(0, 1 + shownWaitersMax)
      if (holder !== undefined) rows.push(this.#rowOf(lock.name, holder, waiters, count - 1))
    }
    this.#nextSearchAt = performance.now() + searchPauseFactor * (performance.now() - began)
    this.list = {
      rows: await Promise.all(rows),
      isComplete: isComplete && found.length <= locksMax,
    }
  }

  /**
   * Returns the first keys of a lock, in queue order. Other keys with its prefix are left out,
   * unless they block the first candidate: etcd clients wait for any key.
   */
  async #readQueue({
    name,
    keys,
    count,
  }: FoundLock): Promise<{ entries: KeyValue[]; count: number }> {
    const reader = { member: this.#member, user: clusterMember }
    const queue = new LockQueue(this.#member, name)
    const { entries } = await readRange(reader, { ...queue.oldest, limit: 1 + shownWaitersMax })
    if (entries.every((entry) => queue.isCandidate(entry))) {
      return {
        entries,
        count: entries.length > shownWaitersMax ? Math.max(count, entries.length) : entries.length,
      }
    }
    const candidates: KeyValue[] = []
    for (const key of keys) {
      const one = { kind: 'key', key: Buffer.from(key, 'latin1') } as const
      candidates.push(...(await readRange(reader, { ...defaultRange, keys: one })).entries)
    }
    const [first] = candidates.sort((one, other) => one.createRevision - other.createRevision)
    const [oldest] = entries
    const waitsForData = first !== undefined && lockLeaseId(first.leaseId) !== first.leaseId
    if (!waitsForData || !oldest || queue.isCandidate(oldest)) return { entries: candidates, count }
    return { entries: [oldest, ...candidates], count: count + 1 }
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
    const isElection = [holder, ...waiters].every(
      ({ value, instance }) => value.size > 0 && instance === null,
    )
    return {
      name,
      kind: isTask ? 'task' : isElection ? 'election' : 'lock',
      holder,
      waiterCount,
      waiters,
      heldSince: before?.heldSince ?? Date.now(),
      contendedSince: waiterCount === 0 ? null : (before?.contendedSince ?? Date.now()),
      times: waiterCount === 0 ? null : await leaseTimesOf(this.#member, first.leaseId),
    }
  }
}

interface FoundLock {
  readonly name: Buffer
  /** The keys of the candidates with the oldest leases, as Latin-1 strings. */
  readonly keys: string[]
  count: number
}

/** Returns the locks, those with waiters first. */
function* findLocks({ machine }: RunningStore): Steps<{ found: FoundLock[]; isComplete: boolean }> {
  const pace = new Pace()
  const locks = new Map<string, Omit<FoundLock, 'name'>>()
  let leases = 0
  for (const { leaseId, keys } of machine.leases()) {
    if (++leases > leasesMax) break
    const some = firstFew(keys ?? [], keysOfLeaseMax)
    const end = `/${leaseId.toString(16)}`
    for (const key of some.filter((one) => one.length <= keyLengthMax && one.endsWith(end))) {
      const name = key.slice(0, -end.length)
      const lock = locks.get(name) ?? { keys: [], count: 0 }
      if (++lock.count <= candidatesMax) lock.keys.push(key)
      locks.set(name, lock)
    }
    if (pace.spend(4 + some.length)) yield
  }
  const contended = [...locks].filter(([, { count }]) => count > 1)
  const first = new Map([...contended.slice(0, locksMax), ...firstFew(locks, locksMax + 1)])
  const found = [...first].map(([name, lock]) => ({ ...lock, name: Buffer.from(name, 'latin1') }))
  return { found, isComplete: leases <= leasesMax }
}

function candidateOf({ key, value, createRevision, leaseId }: KeyValue): LockCandidate {
  const [lease, instance] = [leaseName(leaseId), decodeHolder(value)]
  return { key: base64(key), value: previewOf(value), createRevision, lease, instance }
}

/** Returns the name of a lock for a line of text. */
export function lockTitle({ kind, name }: LockRow): string {
  const text = printable(Buffer.from(name, 'base64').toString())
  return `the ${kind === 'election' ? kind : 'lock'} "${text.replace(/^(.{60}).+/u, '$1…')}"`
}

function instanceText({ host, pid }: Instance): string {
  return `process ${pid} on ${printable(host.slice(0, 255))}`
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
  const who =
    holder.instance === null ? 'the holder' : `the holder, ${instanceText(holder.instance)},`
  // Clients renew a lease every third of its TTL, so with less than half left they have stopped.
  if (times?.remainingMs != null && times.remainingMs < (times.ttlSeconds * 1000) / 2) {
    const left = Math.ceil(times.remainingMs / 1000)
    return found('fault', `and ${who} does not renew its lease, which ends in ${left} s`)
  }
  // Waiting is normal for the candidates of an election or a task, so report only locks.
  const waitedMs = now - contendedSince
  if (kind !== 'lock' || waitedMs < noteAfterMs) return []
  const why = `and ${who} has kept it for at least ${Math.floor(waitedMs / 1000)} s`
  return found(waitedMs < stuckAfterMs ? 'note' : 'fault', why)
}
