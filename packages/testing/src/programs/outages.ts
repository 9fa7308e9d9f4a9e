/** The errors with which a call may fail during a fault, or after a close. */
import { SqlError } from '@kontiki/sqlite'
import { KontikiError } from 'kontiki/internal/client'
import { StoreError } from 'kontiki/internal/store-api'
import { EmbeddedServer } from '../simulated-member.ts'
import type { ProcessRuntime } from '../simulated-program.ts'

const storeOutageCodes = /^(leaseNotFound|compacted)$/
const sqlOutageCodes = /^(TIMEOUT|CLOSED|CONFLICT|NOT_ACTIVE)$/
const clusterOutageCodes =
  /^(TIMEOUT|ABORTED|CLOSED|SESSION_EXPIRED|UNREACHABLE|NOT_ACTIVE|DISK_FULL)$/

export function isOutage(error: unknown): boolean {
  if (error instanceof StoreError) return storeOutageCodes.test(error.code)
  if (error instanceof SqlError) return sqlOutageCodes.test(error.code)
  return error instanceof KontikiError && clusterOutageCodes.test(error.code)
}

/** Whether the error is `SERVER_FAILED`, and the program's own server has really failed. */
export function isOwnFailure(error: unknown, program: ProcessRuntime): boolean {
  const hasFailed = program instanceof EmbeddedServer && program.host.failure !== null
  return hasFailed && error instanceof KontikiError && error.code === 'SERVER_FAILED'
}

/** For `catch`: throws all errors except those of an outage. */
export function ignoreOutage(error: unknown): void {
  if (!isOutage(error)) throw error
}
