/** The watches of a torture run, which record every change of the store. */

import { StoreError } from 'kontiki'
import { bytesEqual, utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  everyKey,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
} from 'kontiki/internal/store/machine/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import type { WatchCheck } from '../linearizability/index.ts'
import { sleepUnlessAborted } from '../process/index.ts'

/** The revision of the first change. */
export const firstChangeRevision = 2
/** The key that a run writes last. A watch ends when it reports this key. */
export const lastKey: Uint8Array = utf8Encode('store/last')
/** How often a watch switches to a new client. Only the first watch keeps its client. */
const clientSwitchMs = 3000

export interface WatchReport {
  readonly keys: KeyRange
  readonly changes: KeyValue[]
}

/** A watch through etcd's API that starts after listing the keys, like a Kubernetes informer. */
export interface Informer {
  readonly keys: KeyRange
  readonly listRevision: number
  /** Everything up to this revision was reported. Null after a compaction has ended the watch. */
  revision: number | null
  /** One check per received message. They run at the end, when the history is complete. */
  readonly checks: ((rules: WatchCheck) => string | null)[]
}

/** Returns an empty report for each watch of a run. The first watch covers all keys. */
export function newWatches(): WatchReport[] {
  const ranges = [everyKey, everyKey, keysWithPrefix(utf8Encode('store/'))]
  return ranges.map((keys) => ({ keys, changes: [] }))
}

/** Returns the revision that all watches have reached. Compacting up to it cancels no watch. */
export function watchedRevision(reports: readonly WatchReport[]): number {
  return Math.min(...reports.map(({ changes }) => changes.at(-1)?.modRevision ?? 0))
}

/** Runs the watches until each reports `lastKey`. All but the first regularly switch clients. */
export function watchStore(
  servers: readonly string[],
  reports: readonly WatchReport[],
  signal: AbortSignal,
): Promise<WatchReport[]> {
  const follow = async (report: WatchReport, visitMs: number | null): Promise<WatchReport> => {
    while (!(await watchWithNewClient(servers, report, visitMs, signal))) {
      if (signal.aborted) throw new Error('a watch has not reported the last change')
      await sleepUnlessAborted(signal, 50)
    }
    return report
  }
  return Promise.all(reports.map((report, at) => follow(report, at === 0 ? null : clientSwitchMs)))
}

/** Continues a watch with a new client. Returns whether it has received the last change. */
async function watchWithNewClient(
  servers: readonly string[],
  { keys, changes }: WatchReport,
  visitMs: number | null,
  signal: AbortSignal,
): Promise<boolean> {
  const client = new StoreClient({ servers })
  const end = new AbortController()
  const timer = visitMs === null ? undefined : setTimeout(() => end.abort(), visitMs)
  // Resume at the last revision seen, because only some of its changes may have arrived.
  const from = changes.at(-1)?.modRevision ?? firstChangeRevision
  let isFirst = true
  try {
    const ended = AbortSignal.any([signal, end.signal])
    for await (const change of client.watches.changes(keys, from, ended)) {
      while (isFirst && changes.at(-1)?.modRevision === from) changes.pop()
      isFirst = false
      changes.push(change)
      if (bytesEqual(change.key, lastKey)) return true
    }
  } catch (error) {
    // Only a store error is fatal. After any other error, the watch resumes with a new client.
    if (error instanceof StoreError) throw new Error(`a watch ended: ${error.message}`)
  } finally {
    clearTimeout(timer)
    await client.close()
  }
  return false
}
