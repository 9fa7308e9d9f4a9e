/**
 * The requests of the console's page and their answers, as JSON. Times are milliseconds since 1970
 * on the server's clock. The page imports these types, so this file imports nothing.
 */

/** Bytes in base64. Keys and values need not be text. */
export type Base64 = string

/**
 * Why a request has not succeeded. The header `kontiki-failure` has it, and the body the reason.
 *
 * - `login`, `token`: the request lacks a valid login, or the server's current token.
 * - `refused`: the request was rejected, and has changed nothing.
 * - `failed`: the cluster cannot serve the request now. It has changed nothing.
 * - `unknown`: the action may have taken effect, or may still do so.
 * - `noAnswer`: the member's response has not arrived, so the outcome of an action is unknown.
 */
export type FailureKind = 'login' | 'token' | 'refused' | 'failed' | 'unknown' | 'noAnswer'

/** Each request is a POST to `console/NAME`. */
interface ConsoleReads {
  /** Waits for a measurement newer than the one whose number is `after`. */
  health(request: { readonly after: number }): Health
  keys(request: { readonly prefix: Base64; readonly from: Base64 }): KeyPage
  /** `revision` is 0 for the current value. */
  key(request: { readonly key: Base64; readonly revision: number }): KeyDetails
  leases(request: { readonly skip: number }): LeasePage
  locks(request: object): LockList
  tasks(request: object): TaskList
  queues(request: { readonly skip?: number }): QueueList
  jobs(request: {
    readonly queue: string
    readonly state: ShownJobState
    readonly skip: number
  }): JobPage
  job(request: { readonly queue: string; readonly job: string }): {
    readonly job: JobDetails | null
  }
  sql(request: DatabaseRequest & { readonly sql: string }): SqlResult
  tables(request: DatabaseRequest): TablePage
  table(request: DatabaseRequest & { readonly table: string }): SqlResult
}

/** A request can also have an `actionId`. The server performs each id once. */
interface ConsoleActions {
  run(request: { readonly task: string }): null
  retry(request: { readonly queue: string; readonly job: string }): null
  cancel(request: { readonly queue: string; readonly job: string }): null
  pause(request: { readonly queue: string }): null
  resume(request: { readonly queue: string }): null
  retryAll(request: { readonly queue: string }): null
  clear(request: { readonly queue: string; readonly state: ClearableState }): null
  put(request: KeyPrecondition & { readonly value: Base64 }): null
  delete(request: KeyPrecondition): null
  release(request: { readonly key: Base64; readonly createRevision: number }): null
  transfer(request: { readonly to: string }): null
}

type ConsoleCalls = ConsoleReads & ConsoleActions

export type ReadName = keyof ConsoleReads
export type ActionName = keyof ConsoleActions
export type CallName = keyof ConsoleCalls
export type RequestOfCall<Name extends CallName> = Parameters<ConsoleCalls[Name]>[0]
export type AnswerOfCall<Name extends CallName> = ReturnType<ConsoleCalls[Name]>

/** A key and the `modRevision` that it must still have; 0 means that it must not exist. */
interface KeyPrecondition {
  readonly key: Base64
  readonly modRevision: number
}

interface DatabaseRequest {
  readonly database: string
  /** The number of rows before the page. Default: 0. */
  readonly skip?: number
}

/** One measurement of the cluster, taken by the server that serves the console. */
export interface Measurement {
  readonly number: number
  readonly at: number
  readonly server: string
  /** The last time at which the store on `server` was up to date; null if it never was. */
  readonly currentAt: number | null
  readonly problems: readonly HealthProblem[]
  readonly findings: readonly ShownFinding[]
  readonly members: readonly MemberRow[]
  /** Null while the server has no usable copy of the store. */
  readonly store: StoreFigures | null
  readonly machines: readonly MachineRow[]
  readonly points: readonly PlotPoint[]
  /** The latest events, newest first. */
  readonly events: readonly ClusterEvent[]
  readonly hasEarlierEvents: boolean
}

export interface Health extends Measurement {
  /** The name of the logged-in user; null without access control. */
  readonly user: string | null
  readonly isRoot: boolean
  /** Why this member cannot show its data; null if it can. */
  readonly whyNoData: string | null
}

/** A problem, in a few words for the console's summary. `isOutage`: writes are not accepted. */
export interface HealthProblem {
  readonly text: string
  readonly isOutage: boolean
}

export interface ShownFinding {
  readonly server: string | null
  readonly weight: 'fault' | 'note'
  readonly text: string
  /** The kind of a routine note. The page collapses notes that have a code. */
  readonly code?: string
  /** The lock that the finding is about. */
  readonly lock?: LockRow
  /** The name of the task that the finding is about. */
  readonly task?: string
  /** The name of the queue that the finding is about. */
  readonly queue?: string
}

export interface MemberRow {
  readonly id: string
  /** Null for a member that runs alone, without a port. */
  readonly address: string | null
  readonly unreachableSince: number | null
  readonly isLagging: boolean
  readonly isRemoved: boolean
  /** The figures in the member's last answer; null if it has never answered. */
  readonly figures: MemberFigures | null
}

interface MemberFigures {
  readonly at: number
  readonly role: string
  /** The number of committed entries not yet applied; null without a leader. */
  readonly lag: number | null
  readonly roundTripMs: number | null
  readonly version: string
  readonly disk: 'well' | 'full' | 'silent'
  readonly uptimeMs: number
  readonly certificateExpiresAt: number | null
}

interface StoreFigures {
  readonly revision: number
  readonly keys: number
  readonly leases: number
  readonly bytes: number
  readonly historyBytes: number
  readonly quotaBytes: number
}

/** An additional state machine or a database. See `MachineSummary` for the fields. */
export interface MachineRow {
  readonly name: string | null
  readonly kind: 'memory' | 'disk' | 'database'
  readonly version: number | null
  readonly waiting: { readonly version: number; readonly members: readonly string[] } | null
  readonly bytes: number | null
  readonly isFromSnapshot: boolean
  readonly sqlite: string | null
  readonly migrations: number | null
  readonly writeLock?: {
    readonly holder: string
    readonly purpose: string
    readonly heldMs: number
    readonly waiting: number
  }
}

export interface SqlResult {
  readonly columns: readonly string[]
  /** One page of the rows, with their complete values. */
  readonly rows: readonly (readonly SqlCell[])[]
  /** The number of rows on all pages; null for a table, whose rows are not counted. */
  readonly rowCount: number | null
  /** The `skip` of the next page; null on the last one. */
  readonly next: number | null
  /** Whether the page is empty because its first row exceeds the size of a result. */
  readonly isTooLarge?: boolean
  readonly tookMs: number
}

export interface TablePage {
  readonly names: readonly string[]
  readonly next: number | null
}

export interface SqlCell {
  readonly type: 'null' | 'number' | 'text' | 'bytes'
  readonly text: string
}

/** One point of the console's plots. A figure is null if it could not be measured. */
export interface PlotPoint {
  readonly at: number
  /** The rate of writes, plus the rate of reads on all members that answer. */
  readonly requestsPerSecond: number | null
  readonly writesPerSecond: number | null
  /** The latency of a linearizable read. */
  readonly latencyMs: number | null
  /** The mean duration of a disk sync on the slowest member. */
  readonly syncMs: number | null
  readonly bytes: number | null
}

export interface ClusterEvent {
  readonly at: number
  readonly server: string
  readonly text: string
}

/** The first bytes of a value, and the size of the whole value. */
export interface Preview {
  readonly start: Base64
  readonly size: number
}

export interface KeyPage {
  /** A row with a null value is a folder: its key is a prefix that ends with `/`. */
  readonly rows: readonly {
    readonly key: Base64
    readonly value: Preview | null
    readonly expiresAt: number | null
  }[]
  /** Where the next page begins; null on the last one. */
  readonly next: Base64 | null
}

export interface KeyDetails {
  /** Null if the key does not exist, or was deleted after the requested revision. */
  readonly entry: ShownEntry | null
  /** The current value and the earlier ones, the newest first. */
  readonly history: readonly (Preview & { readonly revision: number; readonly version: number })[]
  /** Why the history has no earlier values. */
  readonly historyEnd: 'created' | 'compacted' | 'limit'
}

export interface ShownEntry {
  readonly value: Base64
  readonly version: number
  readonly createRevision: number
  readonly modRevision: number
  readonly lease: string | null
  /** When the key's `ttl` ends; null without one, and for an earlier value. */
  readonly expiresAt: number | null
}

export interface LeaseTimes {
  readonly ttlSeconds: number
  /** The time until the lease expires; null unless the leader has answered. */
  readonly remainingMs: number | null
}

export interface LeaseRow extends LeaseTimes {
  readonly id: string
  readonly keyCount: number
  /** The first few keys that are attached to the lease. */
  readonly keys: readonly Base64[]
}

export interface LeasePage {
  readonly rows: readonly LeaseRow[]
  readonly next: number | null
}

/** A process that holds a lock or runs a task. A client of `connectStore` has no member. */
export interface Instance {
  readonly host: string
  readonly pid: number
  readonly member?: string
}

export interface LockCandidate {
  /** The candidate's process; null in an election, and for a key with an empty value. */
  readonly instance: Instance | null
  readonly key: Base64
  /** The key's value. In an election, it is the candidate's name. */
  readonly value: Preview
  readonly createRevision: number
  readonly lease: string | null
}

export interface LockRow {
  readonly name: Base64
  readonly kind: 'lock' | 'election' | 'task'
  readonly holder: LockCandidate
  /** The TTL and remaining time of the holder's lease. They are read only if a lock has waiters. */
  readonly times: LeaseTimes | null
  readonly waiterCount: number
  /** The first few waiters, in queue order. */
  readonly waiters: readonly LockCandidate[]
  /** When the console first saw this holder. `contendedSince`: when it first saw a waiter too. */
  readonly heldSince: number
  readonly contendedSince: number | null
}

export interface LockList {
  readonly rows: readonly LockRow[]
  readonly isComplete: boolean
}

/** A task of `store.every`. `schedule` is null while the task has no stored status. */
export interface TaskRow {
  readonly name: string
  readonly schedule: string | null
  readonly timeZone: string | null
  readonly nextAt: number | null
  readonly isOverdue: boolean
  /** Whether the current run has lasted much longer than the interval between two runs. */
  readonly isOverrunning: boolean
  /** Whether an extra run has been requested, and no instance has started it yet. */
  readonly isRequested: boolean
  readonly running: ShownRun | null
  readonly last: ShownResult | null
  /** The number of failed runs since the last successful run. */
  readonly failures: number
}

interface ShownRun {
  readonly beganAt: number
  readonly instance: Instance | null
}

interface ShownResult extends ShownRun {
  /** `unknown`: the run has written no status. */
  readonly outcome: 'ok' | 'failed' | 'stopped' | 'lost' | 'unknown'
  readonly tookMs: number | null
  /** The beginning of the result, or of the error. */
  readonly text: string
  readonly isRequested: boolean
}

export interface TaskList {
  readonly rows: readonly TaskRow[]
  readonly isComplete: boolean
}

export interface QueueRow
  extends Readonly<Record<'waiting' | 'running' | 'done' | 'failed' | 'workers', number>> {
  readonly name: string
  readonly isPaused: boolean
  /** How many of the waiting jobs are not due yet. */
  readonly delayed: number
  /** The waiting job that has been due for the longest time. */
  readonly oldest: { readonly id: string; readonly dueForMs: number } | null
}

export type ClearableState = 'waiting' | 'done' | 'failed'

export interface QueueList {
  readonly rows: readonly QueueRow[]
  /** The `skip` of the next page; null if this is the last one. */
  readonly next: number | null
}

/** The list of `delayed` jobs includes the `retrying` ones, which wait for their next attempt. */
export type ShownJobState = 'due' | 'delayed' | 'retrying' | 'running' | 'done' | 'failed'

/** See `Job` for the fields. */
export interface ShownJob {
  readonly id: string
  readonly name: string | null
  readonly state: ShownJobState
  readonly attempt: number
  /** As JSON. */
  readonly progress: string | null
  readonly addedAt: number | null
  readonly dueAt: number
  readonly startedAt: number | null
  readonly finishedAt: number | null
}

export interface JobRow extends ShownJob {
  readonly error: Preview | null
  /** The input, or the result of a job that is done, as JSON. */
  readonly data: Preview | null
}

export interface JobPage {
  readonly rows: readonly JobRow[]
  readonly next: number | null
}

/** A job with all that the queue has stored. The input and the result are JSON. */
export interface JobDetails
  extends ShownJob,
    Readonly<Record<'error' | 'stack' | 'input' | 'result' | 'resultError', string | null>> {
  readonly priority: string
}
