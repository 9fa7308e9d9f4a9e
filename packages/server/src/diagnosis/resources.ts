/** What a cluster can run out of: the quota of its store, and the validity of its certificates. */

import { sizeText } from 'kontiki/internal/base/space.js'
import {
  type Shortage,
  type StoreStats,
  shortageOf,
  shortageTexts,
} from 'kontiki/internal/store/machine/index.js'
import type { ClusterView } from './cluster-view.ts'

const expiryWarningMs = 7 * 24 * 60 * 60_000

/** Returns the newest figures of the store; null for another state machine. */
export function storeStatsOf({ servers }: ClusterView): StoreStats | null {
  const statuses = servers.flatMap(({ status }) => status ?? [])
  const [newest] = statuses.sort((one, other) => other.lastApplied - one.lastApplied)
  const stats = newest?.machine as Partial<StoreStats> | undefined
  return typeof stats?.quotaBytes === 'number' ? (stats as StoreStats) : null
}

/** Describes a store that is full, or nearly so. */
export function quotaLine(view: ClusterView): { shortage: Shortage; text: string } | null {
  const stats = storeStatsOf(view)
  if (stats === null) return null
  const { bytes, historyBytes, quotaBytes } = stats
  const shortage = shortageOf(stats)
  if (shortage === null) return null
  const state = shortage === 'full' ? 'is full, and rejects writes' : shortageTexts[shortage]
  const size = `${sizeText(bytes)} of ${sizeText(quotaBytes)} are used`
  const remedy = 'delete keys, or raise --quota-bytes on all servers'
  const text = `the store ${state}: ${size}, ${sizeText(historyBytes)} by history; ${remedy}`
  return { shortage, text }
}

/** Describes a certificate that expires within a week. */
export function expiryLine(expiresAt: number | undefined): string | null {
  if (expiresAt === undefined || expiresAt > Date.now() + expiryWarningMs) return null
  return `has a certificate that is valid only until ${new Date(expiresAt).toISOString()}; renew it`
}
