/** The errors with which a call may fail during a fault, or after a close. */
import { SqlError } from '@kontiki/sqlite'
import { KontikiError } from 'kontiki/internal/client'
import { StoreError } from 'kontiki/internal/store-api'
import { EmbeddedServer } from '../simulated-member.ts'
import type { ProcessRuntime } from '../simulated-program.ts'

const ofStore = /^(leaseNotFound|compacted)$/
const ofSql = /^(TIMEOUT|CLOSED|CONFLICT|NOT_ACTIVE)$/
const ofCluster = /^(TIMEOUT|ABORTED|CLOSED|SESSION_EXPIRED|UNREACHABLE|NOT_ACTIVE|DISK_FULL)$/

export function isOutage(error: unknown): boolean {
  if (error instanceof StoreError) return ofStore.test(error.code)
  if (error instanceof SqlError) return ofSql.test(error.code)
  return error instanceof KontikiError && ofCluster.test(error.code)
}

/** Whether the error reports that the program's own server has failed, and that is true. */
export function isOwnFailure(error: unknown, program: ProcessRuntime): boolean {
  const hasFailed = program instanceof EmbeddedServer && program.host.failure !== null
  return hasFailed && error instanceof KontikiError && error.code === 'SERVER_FAILED'
}

/** For `catch`: throws all errors except those of an outage. */
export function ignoreOutage(error: unknown): void {
  if (!isOutage(error)) throw error
}
