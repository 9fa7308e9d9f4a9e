/** The errors with which a call may fail during a fault, or after a close. */
import { SqlError } from '@kontiki/sqlite'
import { KontikiError } from 'kontiki/internal/client'
import { StoreError } from 'kontiki/internal/store-api'

const ofStore = /^(leaseNotFound|compacted)$/
const ofSql = /^(TIMEOUT|CLOSED|CONFLICT|NOT_ACTIVE)$/
const ofCluster =
  /^(TIMEOUT|ABORTED|CLOSED|SESSION_EXPIRED|UNREACHABLE|SERVER_FAILED|NOT_ACTIVE|DISK_FULL)$/

export function isOutage(error: unknown): boolean {
  if (error instanceof StoreError) return ofStore.test(error.code)
  if (error instanceof SqlError) return ofSql.test(error.code)
  return error instanceof KontikiError && ofCluster.test(error.code)
}

/** For `catch`: throws all errors except those of an outage. */
export function ignoreOutage(error: unknown): void {
  if (!isOutage(error)) throw error
}
