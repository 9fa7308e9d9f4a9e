/** Lists the tasks of `store.every` from this server's store, and reports those that fail. */
import { printable } from 'kontiki/internal/base/printable.js'
import { Pace, type Steps } from 'kontiki/internal/base/steps.js'
import { decodeHolder } from 'kontiki/internal/store/locks/index.js'
import {
  clusterMember,
  type KeyValue,
  keysWithPrefix,
  tasksPrefix,
} from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { bytesOf, textOf } from 'kontiki/internal/store/protocol/index.js'
import {
  decodeTaskStatus,
  earliestSlotAfter,
  lostRun,
  scheduleOf,
  type TaskStatus,
  taskKeys,
} from 'kontiki/internal/store/tasks/index.js'
import { readRange } from './keys.ts'
import type { ShownFinding, TaskList, TaskRow } from './messages.ts'

/** Maximum number of keys to read. Each task has two, plus one per holder or waiter of its lock. */
const keysMax = 2000

/** A run is overdue after this delay, which allows for a crashed instance's lock to expire. */
const overdueAfterMs = 15_000

/** The keys of one task: `entries` by their suffix, and the lock's `candidates`, oldest first. */
interface StoredTask {
  readonly name: string
  readonly entries: Map<string, KeyValue>
  readonly candidates: KeyValue[]
}

export class TaskSearch {
  readonly #member: RunningStore
  /** Caches the next run times, since a cron expression can take milliseconds to evaluate. */
  readonly #nextTimes = new Map<string, number | null>()

  constructor(member: RunningStore) {
    this.#member = member
  }

  async list(): Promise<TaskList> {
    const member = this.#member
    const keys = keysWithPrefix(bytesOf(tasksPrefix))
    const query = { kind: 'page', keys, revision: 0, limit: keysMax, keysOnly: false } as const
    const { entries, more } = await readRange({ member, user: clusterMember }, query)
    return { rows: await member.timeSlice(this.#rows(groupByTask(entries))), isComplete: !more }
  }

  *#rows(tasks: readonly StoredTask[]): Steps<TaskRow[]> {
    const pace = new Pace()
    const rows: TaskRow[] = []
    for (const { name, entries, candidates } of tasks) {
      const stored = entries.get(':status')
      const status = stored === undefined ? null : decodeTaskStatus(stored.value)
      const record = readRecord(entries.get(''))
      if (status === null && record === null) continue
      const runs = latestRuns(status, record, candidates[0])
      let nextAt = status?.firstAt ?? null
      if (status !== null && record !== null) nextAt = yield* this.#nextTime(status, record.slotAt)
      const longMs = (nextAt ?? Infinity) - (record?.slotAt ?? 0) + overdueAfterMs
      rows.push({
        name,
        schedule: status?.schedule ?? null,
        timeZone: status?.timeZone ?? null,
        nextAt,
        isOverdue: runs.running === null && (nextAt ?? Infinity) < Date.now() - overdueAfterMs,
        isOverrunning: runs.running !== null && Date.now() > runs.running.beganAt + longMs,
        isRequested: entries.has(':request'),
        failures: runs.last?.outcome === 'unknown' ? 0 : (status?.failures ?? 0),
        ...runs,
      })
      if (pace.spend(20)) yield
    }
    return rows
  }

  /** Returns the next run time; null if another program has written an invalid schedule. */
  *#nextTime(status: TaskStatus, afterMs: number): Steps<number | null> {
    const { schedule, timeZone, previous } = status
    const key = JSON.stringify([schedule, timeZone, previous, afterMs])
    let time = this.#nextTimes.get(key)
    if (time !== undefined) return time
    try {
      const nextMs = scheduleOf(schedule, timeZone ?? undefined).after(afterMs)
      time = Math.max(nextMs, earliestSlotAfter(afterMs, status))
    } catch {
      time = null
    }
    if (this.#nextTimes.size >= keysMax) this.#nextTimes.clear()
    this.#nextTimes.set(key, time)
    yield
    return time
  }
}

function groupByTask(entries: readonly KeyValue[]): StoredTask[] {
  const tasks = new Map<string, StoredTask>()
  for (const entry of entries) {
    const [, record = '', rest = ''] = /^([^/]*\/[^/:]*)(.*)$/s.exec(textOf(entry.key)) ?? []
    const name = nameOfTask(record)
    if (name === null) continue
    const task: StoredTask = tasks.get(name) ?? { name, entries: new Map(), candidates: [] }
    tasks.set(name, task)
    if (rest.startsWith('/')) task.candidates.push(entry)
    else task.entries.set(rest, entry)
  }
  for (const { candidates } of tasks.values()) {
    candidates.sort((one, other) => one.createRevision - other.createRevision)
  }
  return [...tasks.values()]
}

/** Returns the task name in a key; null for a key that `store.every` cannot have written. */
function nameOfTask(record: string): string | null {
  try {
    const name = decodeURIComponent(record.slice(tasksPrefix.length))
    return taskKeys(name).record === record ? name : null
  } catch {
    return null
  }
}

/** The scheduled time of the last run, and the revision at which that run was claimed. */
interface LastRunRecord {
  readonly slotAt: number
  readonly revision: number
}

function readRecord(entry: KeyValue | undefined): LastRunRecord | null {
  if (entry === undefined || entry.value.length > 100) return null
  const slotAt = Date.parse(/^"(.*)"$/.exec(textOf(entry.value))?.[1] ?? '')
  return Number.isNaN(slotAt) ? null : { slotAt, revision: entry.modRevision }
}

/** Returns the current and the last run. A stored run can lack its result. */
function latestRuns(
  status: TaskStatus | null,
  record: LastRunRecord | null,
  holder: KeyValue | undefined,
): Pick<TaskRow, 'running' | 'last'> {
  const { running = null, last = null } = status ?? {}
  if (running !== null && running.lock === holder?.createRevision) return { running, last }
  const ended = running === null ? last : lostRun(running)
  if (record === null || record.slotAt <= (ended?.slotAt ?? -Infinity)) {
    return { running: null, last: ended }
  }
  const beganAt = record.slotAt
  if (holder !== undefined && holder.createRevision < record.revision) {
    return { running: { beganAt, instance: decodeHolder(holder.value) }, last: ended }
  }
  const unknown = { outcome: 'unknown', tookMs: null, text: '', isRequested: false } as const
  return { running: null, last: { ...unknown, beganAt, instance: null } }
}

/** Returns the name of a task for a line of text. */
export function taskTitle({ name }: TaskRow): string {
  return `the task "${printable(name).replace(/^(.{60}).+/u, '$1…')}"`
}

/** Reports a task's problems. An overdue task is only a note: its program may be gone for good. */
export function taskFindings(task: TaskRow): ShownFinding[] {
  const { isOverdue, failures } = task
  const found = (weight: ShownFinding['weight'], text: string): ShownFinding[] => {
    return [{ server: null, weight, task: task.name, text: `${taskTitle(task)} ${text}` }]
  }
  if (isOverdue) return found('note', 'is overdue: no instance has begun its run')
  if (task.isOverrunning) return found('fault', 'has a run that outlasts its slot: later runs wait')
  if (failures === 0) return []
  return found('fault', failures === 1 ? 'has failed' : `has failed ${failures} times in a row`)
}
