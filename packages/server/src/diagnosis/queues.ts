/** Reads the job queues of a member, and reports those that need an operator's attention. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { StoreError } from 'kontiki'
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { clusterMember, type Principal, withArrays } from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import type { QueueFigures, StoreReader } from 'kontiki/internal/store/queues/index.js'
import { type Finding, fault, note } from './findings.ts'

/** A queue without a worker is reported once a job has been due this long. Restarts take less. */
const noWorkerAfterMs = 15_000

/** A queue with workers is reported once a job has been due this long. */
const behindAfterMs = 15 * 60_000

/** Returns a reader of the member's local store. It needs no majority, and counts no requests. */
export function localStoreReader(
  member: RunningStore,
  user: Principal = clusterMember,
): StoreReader {
  const ask: StoreReader['ask'] = async (query) => {
    // `surveyQueues` sends one transaction per queue, so yield to the event loop before each.
    if (query.kind === 'transaction') await nextTurn()
    const listed = await member.timeSlice(member.machine.answerInSteps(query, user))
    if (listed.kind === 'error') throw new StoreError(listed.code)
    return member.timeSlice(withArrays(listed))
  }
  return { runtime: member.runtime, ask }
}

/** Returns the name of a queue for a line of text. */
export function queueTitle({ name }: Pick<QueueFigures, 'name'>): string {
  return `the queue "${printable(name).replace(/^(.{60}).+/u, '$1…')}"`
}

type QueueCheck = (queue: Omit<QueueFigures, 'delayed'>) => Finding[]

/** The checks of a queue, by the words that complete "the queue is" in the console's headline. */
export const queueChecks: Readonly<Record<string, QueueCheck>> = {
  'without a worker': (queue) => {
    const { workers, waiting, running, oldest, isPaused } = queue
    // A crashed worker's jobs count as `running`.
    const hasDueJobs = running > 0 || (oldest?.dueForMs ?? 0) > noWorkerAfterMs
    if (isPaused || workers > 0 || !hasDueJobs) return []
    const jobs = counted(waiting + running, 'job')
    const remedy = 'start a program that calls work for this queue'
    return [fault(null, `${queueTitle(queue)} has ${jobs} and no worker; ${remedy}`)]
  },
  behind: (queue) => {
    const ms = queue.oldest?.dueForMs ?? 0
    if (queue.isPaused || queue.workers === 0 || ms <= behindAfterMs) return []
    const problem = `has a job that has been due for ${Math.floor(ms / 60_000)} minutes`
    return [fault(null, `${queueTitle(queue)} ${problem}; add workers, or look for jobs that hang`)]
  },
  paused: (queue) => {
    const problem = `is paused, with ${counted(queue.waiting, 'waiting job')}`
    const remedy = 'resume it in the console, or with kontiki queue resume'
    return queue.isPaused ? [note(null, `${queueTitle(queue)} ${problem}; ${remedy}`)] : []
  },
  'holding failed jobs': (queue) => {
    const problem = `has ${counted(queue.failed, 'failed job')}`
    const remedy = 'retry or clear failed jobs in the console, or with kontiki queue'
    return queue.failed > 0 ? [note(null, `${queueTitle(queue)} ${problem}; ${remedy}`)] : []
  },
}

export function queueFindings(queue: QueueFigures): Finding[] {
  return Object.values(queueChecks).flatMap((check) => check(queue))
}
