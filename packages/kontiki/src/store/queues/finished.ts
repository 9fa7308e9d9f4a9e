/** `queue.finished`: a watch of the keys to which workers move the jobs that have ended. */

import { KeyWatch } from '../keys/index.ts'
import { type KeyValue, keysWithPrefix } from '../machine/index.ts'
import { textOf } from '../protocol/index.ts'
import { type Job, jobOf, type QueueAccess } from './jobs.ts'

export function watchFinishedJobs(
  { connection, keys }: QueueAccess,
  signal: AbortSignal | undefined,
): AsyncGenerator<Job, void> {
  const [done, failed] = [keys.of('done'), keys.of('failed')]
  const decode = ({ key, value, createRevision }: KeyValue): Job | null => {
    const isDeletion = createRevision === 0
    if (isDeletion) return null
    const isDone = Buffer.compare(key, failed) < 0
    const id = textOf(key.subarray((isDone ? done : failed).length))
    return jobOf(id, isDone ? 'done' : 'failed', value)
  }
  // No other folder of a queue sorts between these two.
  const range = { ...keysWithPrefix(failed), first: done }
  const parts = { keys: range, fromRevision: undefined, signal, filter: null, decode }
  return new KeyWatch(connection, parts)
}
