/**
 * Checks the job queue against the history. Each job has a serial number. `add` also writes that
 * number to `orderKey`, and each attempt writes the number and its token under `attemptKeyPrefix`.
 * The history then shows whether these writes were committed together with the queue's own keys.
 */
import type { Milliseconds } from 'kontiki/internal/raft'
import { type JobRun, QueueKeys, textOf } from 'kontiki/internal/store-api'
import type { RecordedChange } from './history.ts'
import type { Stage } from './stage.ts'

export const queueName = 'jobs'
export const orderKey = 'order'
export const attemptKeyPrefix = 'receipts/'
export const attemptsMax = 3

const queueKeys = new QueueKeys(queueName)
const pausedKey = textOf(queueKeys.paused)

export function prefixOf(folder: Parameters<QueueKeys['of']>[0]): string {
  return textOf(queueKeys.of(folder))
}

export interface JobInput {
  readonly serial: number
  readonly dueMs: Milliseconds
  readonly replace: boolean
  readonly kind: 'usual' | 'throws' | 'is hopeless'
}

/** The record that an attempt at a job returns as its result, and also writes to a key. */
export interface AttemptRecord {
  readonly id: string
  readonly serial: number
  readonly token: number
}

export class Jobs {
  /** For each id, the number of calls of `cancel` that may still be applied. */
  readonly pendingCancels: Map<string, number> = new Map()
  /** The serial numbers of all jobs that were stored. */
  readonly storedSerials: Set<number> = new Set()
  serialCount = 0
  /** The number of calls of `clear` for waiting jobs that may still be applied. */
  pendingClears = 0
  isPaused = false
  readonly #stage: Stage
  /** The serial number of each unfinished job, and the revision that claimed it, both by job id. */
  readonly #openSerials = new Map<string, number>()
  readonly #claimRevisions = new Map<string, number>()
  /** The ids of the jobs that were replaced during their current attempt. */
  readonly #replacedIds = new Set<string>()
  readonly #committedSerials = new Set<number>()
  /** For each job and attempt, a test whether it may start again. */
  readonly #attemptStarts = new Map<string, (() => boolean)[]>()
  #checkedChangeCount = 0
  #generation = 0
  /** The last revision before a restore or a recovery. */
  #revisionBeforeRestore = 0

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** The key of any unfinished job. None may remain after the programs stop adding jobs. */
  get leftoverKey(): string | undefined {
    const folders = ['jobs', 'waiting', 'running'] as const
    return folders.flatMap((folder) => this.#stage.history.existing(prefixOf(folder)))[0]?.key
  }

  /** Checks the start of an attempt. It may start again only if it was stopped or postponed. */
  started(host: string, { dueMs, serial }: JobInput, run: JobRun, isStopped: () => boolean): void {
    const stage = this.#stage
    const { id, attempt, fencingToken: token } = run
    const what = `${host} starts attempt ${attempt} at the job ${id} with the token ${token}`
    stage.trace(what)
    if (stage.now < dueMs) stage.fail('jobs start as allowed', `${what}, before ${dueMs} ms`)
    if (attempt > attemptsMax)
      stage.fail('jobs start as allowed', `${what}, of ${attemptsMax} attempts`)
    // A restore or a recovery can lose the last attempts.
    if (token <= this.#revisionBeforeRestore) return
    const key = prefixOf('jobs') + id
    const life = stage.history.keyLifetimes.findLast(
      (one) => one.key === key && one.createRevision <= token,
    )
    const job = `${life?.createRevision}/${serial}`
    const starts = this.#attemptStarts.get(job) ?? []
    const wasStopped = starts[attempt]
    if (wasStopped?.() === true) stage.marks.hit('job returned by a worker that stops')
    else if (wasStopped) stage.fail('jobs start as allowed', `${what}, for the second time`)
    starts[attempt] = isStopped
    this.#attemptStarts.set(job, starts)
  }

  /** Checks the new revisions of the history. */
  check(): void {
    const { changes, generation } = this.#stage.history
    while (this.#checkedChangeCount < changes.length) {
      const { revision } = changes[this.#checkedChangeCount] as RecordedChange
      const together = changes
        .slice(this.#checkedChangeCount)
        .filter((one) => one.revision === revision)
      this.#checkedChangeCount += together.length
      this.#checkRevision(revision, new Map(together.map(({ key, value }) => [key, value])))
    }
    if (generation === this.#generation) return
    this.#generation = generation
    this.#revisionBeforeRestore = changes.at(-1)?.revision ?? 0
    for (const known of [
      this.#openSerials,
      this.#claimRevisions,
      this.#committedSerials,
      this.#replacedIds,
      this.#attemptStarts,
    ])
      known.clear()
    this.isPaused = false
    for (const { key, value, modRevision } of this.#stage.history.existing(queueKeys.root)) {
      this.#apply(key, value, modRevision)
    }
  }

  #checkRevision(revision: number, changes: ReadonlyMap<string, string | null>): void {
    const stage = this.#stage
    const read = (key: string) => JSON.parse(changes.get(key) ?? 'null')
    const receipts: AttemptRecord[] = [...changes.keys()]
      .filter((key) => key.startsWith(attemptKeyPrefix))
      .map(read)
    for (const receipt of receipts) {
      const problem = this.#problemOf(receipt, changes)
      const what = `revision ${revision} commits the changes ${JSON.stringify(receipt)}`
      if (problem !== null) stage.fail('exactly once', `${what}, ${problem}`)
      this.#committedSerials.add(receipt.serial)
      stage.marks.hit('job done')
    }
    for (const [key, value] of changes) {
      const id = jobIdOf(key, 'jobs') ?? jobIdOf(key, 'done')
      const fail = (problem: string): void => {
        stage.fail('no job is lost', `in revision ${revision}, the job ${id} ${problem}`)
      }
      if (id === null) continue
      const hasReceipt = receipts.some((receipt) => receipt.id === id)
      if (jobIdOf(key, 'done') !== null) {
        if (value !== null && !hasReceipt) fail('is done without its changes')
      } else if (value !== null) {
        const { serial, replace }: JobInput = read(key).input
        const isOrdered = read(orderKey) === serial
        const isOther = (this.#openSerials.get(id) ?? serial) !== serial
        if (isOther && !(replace && isOrdered)) fail('is replaced by another one')
        // Skip this check after a recovery, which can apply jobs that the history has not recorded.
        if (isOrdered === this.storedSerials.has(serial) && this.#generation === 0) {
          fail(isOrdered ? 'is added twice' : 'is added without its changes')
        }
        this.storedSerials.add(serial)
      } else if (changes.get(prefixOf('failed') + id)) {
        const { attempt, input, error } = read(prefixOf('failed') + id)
        if (input.serial !== this.#openSerials.get(id)) fail('fails with a replaced input')
        if (attempt < attemptsMax && input.kind !== 'is hopeless') fail(`fails too early: ${error}`)
      } else if (!hasReceipt && !this.#mayBeDeleted(id)) fail('is deleted')
    }
    for (const [key, value] of changes) {
      const id = jobIdOf(key, 'running')
      if (id === null || !isNewClaim(value) || !(this.isPaused || this.#isClaimed(id))) continue
      stage.fail('jobs start as allowed', `revision ${revision} claims ${id}, paused or running`)
    }
    for (const [key, value] of changes) this.#apply(key, value, revision)
  }

  #isClaimed(id: string): boolean {
    return (this.#claimRevisions.get(id) ?? Infinity) < Infinity
  }

  #mayBeDeleted(id: string): boolean {
    return !!this.pendingCancels.get(id) || (this.pendingClears > 0 && !this.#isClaimed(id))
  }

  #problemOf(
    { id, serial, token }: AttemptRecord,
    changes: ReadonlyMap<string, string | null>,
  ): string | null {
    if (this.#committedSerials.has(serial)) return 'of a job that is done already'
    if (token < (this.#claimRevisions.get(id) ?? Infinity))
      return 'of an attempt that has lost its job'
    if (this.#replacedIds.has(id)) {
      const hasEnded = changes.get(prefixOf('running') + id)?.endsWith('+ended"')
      return hasEnded && !changes.has(prefixOf('jobs') + id) ? null : 'and drops the new input'
    }
    if (this.#openSerials.get(id) !== serial) return 'of a job that has ended'
    const { result } = JSON.parse(changes.get(prefixOf('done') + id) ?? '{}')
    return result?.token === token ? null : 'without the completion of that attempt'
  }

  #apply(key: string, value: string | null, revision: number): void {
    const [open, claimed] = [jobIdOf(key, 'jobs'), jobIdOf(key, 'running')]
    if (open !== null && value === null) this.#openSerials.delete(open)
    else if (open !== null) this.#openSerials.set(open, JSON.parse(value as string).input.serial)
    if (key === pausedKey) this.isPaused = value !== null
    if (claimed === null) return
    if (value === null || isNewClaim(value)) {
      this.#claimRevisions.set(claimed, value === null ? Infinity : revision)
      this.#replacedIds.delete(claimed)
    } else {
      // After a restore, the revision of the original claim is unknown.
      if (!this.#isClaimed(claimed)) this.#claimRevisions.set(claimed, 0)
      this.#replacedIds.add(claimed)
    }
  }
}

/** Whether a value of `running/ID` is a claim without the mark of a replacement. */
function isNewClaim(value: string | null): boolean {
  return value?.endsWith('+"') === true
}

function jobIdOf(key: string, folder: 'jobs' | 'running' | 'done'): string | null {
  if (!key.startsWith(queueKeys.root)) return null
  const prefix = prefixOf(folder)
  return key.startsWith(prefix) ? key.slice(prefix.length) : null
}
