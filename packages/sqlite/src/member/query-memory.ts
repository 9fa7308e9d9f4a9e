/** The memory limit of a query in a helper process: the jobs to which it applies, and its error. */
import type { TrialRequest } from '../engine/requests.ts'
import { settingName } from '../engine/setting-names.ts'
import type { TrialEnd } from '../engine/trial.ts'
import { isRead } from '../sql/sql-text.ts'
import type { Reply } from './helper-jobs.ts'

export const defaultQueryMemoryBytesMax: number = 384 * 1024 * 1024

/** A helper writes this to its standard output before it ends at the limit. */
export const memoryLimitNotice = 'kontiki: memory limit'

/**
 * Whether a job runs a query, alone or in the trial of a transaction. A log entry has no limit,
 * because it must have the same result on all members.
 */
export function hasMemoryLimit([name, argument]: readonly unknown[]): boolean {
  if (name !== 'runTrial') return name === 'read'
  const request = argument as TrialRequest
  try {
    return request.kind === 'step' && isRead(request.next[0])
  } catch {
    // The statement is a savepoint, or the trial will refuse it.
    return false
  }
}

/** Returns the reply to a job whose process was ended at the limit. */
export function memoryLimitReply([name]: readonly unknown[], bytesMax: number): Reply {
  const code = 'TOO_MUCH_WORK'
  const message =
    `the query was stopped, because it needs more than ${bytesMax} bytes of memory: ` +
    'check the conditions of its joins, read fewer rows, ' +
    `or raise ${settingName('queryMemoryBytesMax')}`
  if (name === 'read') return { code, message, isShared: true }
  return { value: ['fatal', code, message, null] satisfies TrialEnd }
}
