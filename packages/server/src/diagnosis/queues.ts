/** Reads the job queues of a member, and reports those whose jobs have no worker. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { StoreError } from 'kontiki'
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { clusterMember, type Principal, withArrays } from 'kontiki/internal/store'
import type { QueueFigures, RunningStore, StoreReader } from 'kontiki/internal/store-api'
import { type Finding, fault } from './findings.ts'

/** A queue without a worker is reported once a job has been due this long. Restarts take less. */
const noWorkerAfterMs = 15_000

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
export function queueTitle({ name }: QueueFigures): string {
  return `the queue "${printable(name).replace(/^(.{60}).+/u, '$1…')}"`
}

/** Reports a queue with due jobs and no worker. A crashed worker's jobs count as `running`. */
export function queueFindings(queue: QueueFigures): Finding[] {
  const { workers, waiting, running, oldest } = queue
  const hasDueJobs = running > 0 || (oldest?.dueForMs ?? 0) > noWorkerAfterMs
  if (workers > 0 || !hasDueJobs) return []
  const jobs = counted(waiting + running, 'job')
  const remedy = 'start a program that calls work for this queue'
  return [fault(null, `${queueTitle(queue)} has ${jobs} and no worker; ${remedy}`)]
}
