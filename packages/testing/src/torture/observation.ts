/**
 * Polls the servers over connections that bypass the faults. Tracks the leader, diverging state
 * machines, the number of snapshots, and the size of the data directories.
 */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { openClient, type ServerStatus } from 'kontiki'
import type { TortureCluster } from './cluster.ts'

/** Time between two status requests. */
const pollEveryMs = 100

/** How long a server may take to report its status. A paused server does not answer. */
const statusTimeoutMs = 250

/** The settings that keep the log of each server short. */
export interface LogBounds {
  readonly snapshotLogBytes: number
  readonly segmentBytes: number
}

/** The observations of the whole run. */
export interface Observations {
  /** Number of leaders, counted once per term. */
  readonly leaders: number
  readonly snapshotsTaken: number
  /** Number of servers that began with a snapshot from another server. */
  readonly snapshotsInstalled: number
  readonly directoryBytes: number
  /** The allowed maximum of `directoryBytes`; null without a limit. */
  readonly directoryBytesMax: number | null
}

export class ClusterObservation {
  readonly #cluster: TortureCluster
  readonly #logBounds: LogBounds | null
  readonly #reportProblem: (problem: string) => void
  readonly #statusClients
  /** By number of applied entries: the first reported digest, and its server. */
  readonly #digests = new Map<number, { readonly id: string; readonly digest: string }>()
  readonly #leaders = new Set<string>()
  /** The index of each server's last snapshot. A server is added once it has a log entry. */
  readonly #snapshotIndexes = new Map<string, number>()
  readonly #seen = { snapshotsTaken: 0, snapshotsInstalled: 0, directoryBytes: 0 }
  #snapshotBytes = 0

  constructor(
    cluster: TortureCluster,
    bounds: LogBounds | null,
    report: (problem: string) => void,
  ) {
    this.#cluster = cluster
    this.#logBounds = bounds
    this.#reportProblem = report
    this.#statusClients = cluster.slots.map(({ ownAddress }) => {
      return openClient({ servers: [ownAddress], timeoutMs: statusTimeoutMs })
    })
  }

  get sights(): Observations {
    const directoryBytesMax = this.#directoryBytesMax
    return { leaders: this.#leaders.size, ...this.#seen, directoryBytesMax }
  }

  /** Polls the status of all servers until `over` is aborted. The pauses are scaled by `calm`. */
  async watch(over: AbortSignal, calm: number): Promise<void> {
    while (!over.aborted) {
      await this.fetchStatuses()
      await new Promise((resolve) => setTimeout(resolve, calm * pollEveryMs))
    }
  }

  /** Returns the status of each server, or null for a server that does not answer. */
  fetchStatuses(): Promise<readonly (ServerStatus | null)[]> {
    return Promise.all(this.#cluster.occupiedSlots.map((slot) => this.#fetchStatus(slot)))
  }

  async #fetchStatus(slot: number): Promise<ServerStatus | null> {
    const occupant = this.#cluster.slots[slot]?.occupant ?? null
    const [report] = (await this.#statusClients[slot]?.status()) ?? []
    const status = report?.status ?? null
    // Another server may have taken this slot during the request.
    if (occupant === null || (status !== null && status.id !== occupant.id)) return null
    occupant.status = status
    if (status === null) return null
    this.#compareDigests(status)
    this.#trackStatus(status)
    this.#measureDirectories(occupant)
    return status
  }

  /** Reports two servers that have applied the same entries and have different digests. */
  #compareDigests({ id, lastApplied, digest }: ServerStatus): void {
    const known = this.#digests.get(lastApplied)
    if (known === undefined) this.#digests.set(lastApplied, { id, digest })
    else if (known.digest !== digest) {
      this.#reportProblem(
        `the states of ${id} and ${known.id} differ after entry ${lastApplied}: their digests ` +
          `are ${digest} and ${known.digest}`,
      )
    }
  }

  #trackStatus({ id, role, term, snapshotIndex, snapshotBytes, lastLogIndex }: ServerStatus): void {
    if (role === 'leader') this.#leaders.add(`${id} ${term}`)
    this.#snapshotBytes = Math.max(this.#snapshotBytes, snapshotBytes)
    const before = this.#snapshotIndexes.get(id)
    if (before === undefined) {
      // A new server starts empty, so a snapshot seen with its first entries came from a peer.
      if (lastLogIndex === 0) return
      if (snapshotIndex > 0) this.#seen.snapshotsInstalled += 1
    } else if (snapshotIndex > before) this.#seen.snapshotsTaken += 1
    this.#snapshotIndexes.set(id, snapshotIndex)
  }

  #measureDirectories({ id, dataDir }: { id: string; dataDir: string }): void {
    const bytes = directoryBytes(dataDir)
    this.#seen.directoryBytes = Math.max(this.#seen.directoryBytes, bytes)
    const most = this.#directoryBytesMax
    if (most === null || bytes <= most) return
    this.#reportProblem(`the directory of ${id} has ${bytes} bytes; the limit is ${most}`)
  }

  /**
   * The maximum size of a data directory (docs/internals/storage-format.md). It allows for two
   * finished and two unfinished snapshots, two snapshot intervals of log plus a quarter interval
   * for slow followers, a partly used segment at each end of the log, and two reserve segments.
   */
  get #directoryBytesMax(): number | null {
    if (this.#logBounds === null) return null
    const { snapshotLogBytes, segmentBytes } = this.#logBounds
    const entries = 2.25 * snapshotLogBytes * diskOverheadFactorMax
    return Math.ceil(4 * (this.#snapshotBytes + snapshotSlackBytes) + entries + 4 * segmentBytes)
  }

  async close(): Promise<void> {
    await Promise.all(this.#statusClients.map((watcher) => watcher.close()))
  }
}

/**
 * The worst ratio of an entry's space on disk to its size for `snapshotLogBytes`. An entry counts
 * as at least 33 bytes (its command plus 32), but may fill a 512-byte sector if it is saved alone.
 */
const diskOverheadFactorMax = 512 / 33

/** The overhead of a snapshot file, and its possible growth since the last observation. */
const snapshotSlackBytes = 64 * 1024

/**
 * Returns the size of all files in a directory. Files that disappear in the meantime count as 0,
 * and so do those that a repair has quarantined.
 */
function directoryBytes(path: string): number {
  let sum = 0
  try {
    for (const name of readdirSync(path).filter((one) => !one.startsWith('damaged-'))) {
      sum += statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0
    }
  } catch {
    // The directory does not exist yet.
  }
  return sum
}
