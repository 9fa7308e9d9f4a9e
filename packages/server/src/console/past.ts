/** What the console keeps of earlier measurements: the points of its plots, and events. */
import type { ServerStatus } from 'kontiki'
import { type ClusterView, highest } from '../diagnosis/cluster-view.ts'
import { storeStatsOf } from '../diagnosis/resources.ts'
import type { ClusterEvent, PlotPoint } from './messages.ts'

const plotWindowMs = 5 * 60_000
const pointEveryMs = 1900

/** A write rate that no cluster reaches. A faster rise of the revision is not caused by writes. */
const writesPerMsMax = 1000

/** The event limit. It exceeds what all servers report at once, so a dropped event stays gone. */
const eventsKept = 500
const eventsShown = 50

/** The time of an event is computed from its age, and varies between reports by less than this. */
const eventTimeJitterMs = 2000

export class Plots {
  points: readonly PlotPoint[] = []
  #previousSample: { readonly at: number; readonly view: ClusterView } | null = null

  add(at: number, view: ClusterView, latencyMs: number | null): void {
    const before = this.#previousSample
    if (before !== null && at - before.at < pointEveryMs) return
    this.#previousSample = { at, view }
    if (before === null) return
    const [stats, old] = [storeStatsOf(view), storeStatsOf(before.view)]
    const writes = stats === null || old === null ? -1 : stats.revision - old.revision
    // A server that has restarted counts from zero.
    const pairs = view.servers.flatMap(({ id, status }) => {
      const old = before.view.servers.find((one) => one.id === id)?.status
      return status && old && status.uptimeMs > old.uptimeMs ? [{ status, old }] : []
    })
    const reads = pairs.reduce(
      (sum, { status, old }) => sum + (status.reads ?? 0) - (old.reads ?? 0),
      0,
    )
    const syncs = pairs.flatMap(({ status, old }) => meanSyncMs(status, old))
    // Ignore jumps of the revision, as after a restore or a server's first received snapshot.
    const isCounted = writes >= 0 && writes <= writesPerMsMax * (at - before.at)
    const rate = (count: number) => (!isCounted ? null : (count * 1000) / (at - before.at))
    const point = {
      at,
      requestsPerSecond: rate(reads + writes),
      writesPerSecond: rate(writes),
      latencyMs,
      syncMs: highest(syncs),
      bytes: stats?.bytes ?? null,
    }
    this.points = [...this.points.filter((one) => one.at > at - plotWindowMs), point]
  }
}

/** Returns the mean sync time between two reports, or an empty array if there was no sync. */
function meanSyncMs(status: ServerStatus, old: ServerStatus): number[] {
  if (status.syncs === undefined || old.syncs === undefined) return []
  const count = status.syncs.count - old.syncs.count
  return count > 0 ? [(status.syncs.totalMs - old.syncs.totalMs) / count] : []
}

export class Events {
  readonly #events = new Map<string, ClusterEvent>()

  /** Adds the recent events in a server's status, which was received at the time `at`. */
  addReported({ id, recent }: ServerStatus, at: number): void {
    for (const { kind, agoMs, text, count } of recent) {
      // Refused votes are numerous, and the findings already report them.
      if (kind === 'voteRefused') continue
      const shown = text.replace('preCandidate', 'pre-candidate')
      this.add(at - agoMs, id, count === 1 ? shown : `${shown} (${count} times)`, text)
    }
  }

  /** Adds an event, and replaces an earlier event with the same server and name. */
  add(at: number, server: string, text: string, name = `${at} ${text}`): void {
    const key = `${server} ${name}`
    const known = this.#events.get(key)
    if (known?.text === text && Math.abs(known.at - at) < eventTimeJitterMs) return
    this.#events.delete(key)
    this.#events.set(key, { at, server, text })
    const [oldest = ''] = this.#events.keys()
    if (this.#events.size > eventsKept) this.#events.delete(oldest)
  }

  /** Whether `list` omits some events. */
  get hasEarlier(): boolean {
    return this.#events.size > eventsShown
  }

  /** The latest events, newest first. */
  get list(): ClusterEvent[] {
    const events = [...this.#events.values()].reverse()
    return events.sort((one, other) => other.at - one.at).slice(0, eventsShown)
  }
}
