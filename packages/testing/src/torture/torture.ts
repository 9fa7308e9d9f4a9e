/**
 * Runs one torture test. It starts the servers behind their proxies, and lets clients work during
 * the planned faults. Then it ends all faults, restarts every server so that only the data on disk
 * remains, waits until the servers agree, reads all keys, and judges the results.
 */
import { setMaxListeners } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { reasonFor } from '@kontiki/server/internal/cli/errors.js'
import type { ServerStatus } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { defaultRange, everyKey } from 'kontiki/internal/store/machine/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import {
  byRevision,
  check,
  diagnose,
  drawPicture,
  explain,
  storeModel,
} from '../linearizability/index.ts'
import { orAborted, waitFor, waitUntil } from '../process/index.ts'
import { Churn, type ChurnCounts, checkChurnCoverage, spareSlotCount } from './churn.ts'
import { compactHistory, holdLeases, TortureClient } from './client.ts'
import { TortureCluster } from './cluster.ts'
import { type FaultCounts, injectFaults, plannedFaults, type TortureFaultKind } from './faults.ts'
import type { FolderFlags, FolderRun } from './folder-test.ts'
import { type Judgement, judge } from './judgement.ts'
import { KubernetesClients, type KubernetesCounts } from './kubernetes.ts'
import { checkLockCoverage, LockClients, type LockCounts } from './locks.ts'
import { ClusterObservation, type LogBounds, type Observations } from './observation.ts'
import { type Attempt, Recorder } from './recorder.ts'
import { Warden } from './warden.ts'
import {
  type Informer,
  lastKey,
  newWatches,
  type WatchReport,
  watchedRevision,
  watchStore,
} from './watches.ts'

export interface TortureOptions extends FolderFlags {
  readonly seconds: number
  readonly servers: number
  readonly clients: number
  readonly faults: readonly TortureFaultKind[]
  /** Add and remove members during the run, and keep logs short. */
  readonly churn?: true
  /** The clients use etcd's API, as Kubernetes does. */
  readonly etcd?: true
  /** Client processes compete for a lock, unless `etcd` is set. */
  readonly locks: boolean
  /** A server program for Node, instead of `kontiki serve`. */
  readonly program?: string
  /** How long the cluster may take to recover after the last fault has ended. */
  readonly recoverySeconds: number
}

export interface TortureResult {
  readonly options: TortureOptions
  readonly judgement: Judgement
  readonly faults: FaultCounts
  /** How long the clients worked. */
  readonly workedMs: number
  /** The longest time without an acknowledged change while the clients worked. */
  readonly longestGapMs: number
  readonly sights: Observations
  readonly attempts: readonly Attempt[]
  /** The counts of membership changes; null without `--churn`. */
  readonly churn: ChurnCounts | null
  /** Statistics of the etcd clients; null without `--etcd`. */
  readonly etcd: KubernetesCounts | null
  /** Statistics of the clients that compete for the lock; null if the run has none. */
  readonly locks: LockCounts | null
  /** The number of clients opened during the run, including those that replaced closed ones. */
  readonly clientLives: number
  /** The reasons for a failure; empty if the run passed. */
  readonly problems: readonly string[]
}

/** The log limits with `--churn`: about one snapshot per second, so new servers receive one. */
const shortLog: LogBounds = { snapshotLogBytes: 16 * 1024, segmentBytes: 32 * 1024 }
const shortLogFlags = [
  ...['--snapshot-log-bytes', String(shortLog.snapshotLogBytes)],
  ...['--segment-bytes', String(shortLog.segmentBytes)],
]

/** The pace of faults and membership changes. Long `etcd` runs have fewer, to save CPU time. */
const paceByWorkload = {
  store: { calm: 1, churnRestMs: 500 },
  etcd: { calm: 7, churnRestMs: 40_000 },
}

/** A run with `etcd` of at least this length fails if a part of its workload never happened. */
const fullCoverageSeconds = 300

/** Time limit of the search for the answers that contradict each other in a failed run. */
const searchMaxMs = 5000

export class Torture {
  readonly #options: TortureOptions
  readonly #folderRun: FolderRun
  readonly #warden = new Warden()
  readonly #recorder: Recorder
  readonly #problems: string[] = []
  /** Aborted to end the run: when the time is over, or at the first problem. */
  readonly #stopRun = new AbortController()
  readonly #watches = newWatches()
  #informers: readonly Informer[] = []
  readonly #stopWatches = new AbortController()

  constructor(options: TortureOptions, run: FolderRun) {
    this.#options = options
    this.#folderRun = run
    if (!options.keep) this.#warden.registerFolder(run.folder)
    this.#recorder = new Recorder(
      join(run.folder, 'history.jsonl'),
      this.#hasLocks ? this.#watches[0] : undefined,
    )
  }

  run(): Promise<TortureResult> {
    return this.#runCluster().finally(() => this.#warden.dismiss())
  }

  async #runCluster(): Promise<TortureResult> {
    const { servers, churn, program } = this.#options
    const { signal } = this.#folderRun
    await writeFile(
      join(this.#folderRun.folder, 'options.json'),
      JSON.stringify(this.#options, null, 2),
    )
    const cluster = await TortureCluster.prepare({
      ...{ ...this.#folderRun, servers, program, warden: this.#warden },
      flags: churn ? shortLogFlags : [],
      etcd: this.#options.etcd === true,
      spares: churn ? spareSlotCount : 0,
      report: (problem) => this.#failRun(problem),
    })
    const observation = new ClusterObservation(cluster, churn ? shortLog : null, (problem) => {
      this.#failRun(problem)
    })
    const watching = new AbortController()
    const watch = observation.watch(AbortSignal.any([watching.signal, signal]), this.#pace.calm)
    const watches = watchStore(cluster.addresses, this.#watches, this.#stopWatches.signal)
    // Avoid an unhandled rejection. `#finish` reports the error.
    watches.catch(() => {})
    try {
      await orAborted(cluster.startAll(), signal)
      await this.#waitUntilSettled(observation, 'after the start')
      const worked = await orAborted(this.#runClientsAndFaults(cluster), signal)
      // Checked before all servers are killed, which causes an additional change of leader.
      const idle = checkChurnCoverage(worked.churn, observation.sights, worked.workedMs)
      idle.push(...checkLockCoverage(worked.locks, worked.workedMs))
      await this.#restartAndSettle(cluster, observation)
      const reports = await orAborted(this.#finish(cluster, watches), signal)
      const { attempts } = this.#recorder
      const judgement = judge(attempts, reports, this.#informers)
      const words = judgement.linearizable === 'illegal' ? await this.#explainHistory() : []
      const problems = [...this.#problems, ...idle, ...judgement.problems, ...words]
      const { sights } = observation
      return { options: this.#options, judgement, problems, sights, attempts, ...worked }
    } finally {
      watching.abort()
      this.#stopWatches.abort()
      await cluster.close()
      await watch
      await observation.close()
      await this.#recorder.close()
    }
  }

  get #hasLocks(): boolean {
    return this.#options.locks && !this.#options.etcd
  }

  get #pace() {
    return paceByWorkload[this.#options.etcd ? 'etcd' : 'store']
  }

  #failRun(problem: string): void {
    this.#problems.push(problem)
    this.#stopRun.abort()
  }

  /** Runs the clients and the faults until the time is over and all faults have ended. */
  async #runClientsAndFaults(cluster: TortureCluster) {
    const { seed, seconds, faults, churn, recoverySeconds } = this.#options
    const { signal } = this.#folderRun
    const over = AbortSignal.any([this.#stopRun.signal, signal])
    // Many concurrent operations listen to this signal, so turn off Node's leak warning.
    setMaxListeners(0, over)
    const timer = setTimeout(() => this.#stopRun.abort(), seconds * 1000)
    const startedMs = this.#recorder.nowMs
    const { calm, churnRestMs } = this.#pace
    this.#folderRun.show(() => `${this.#recorder.attempts.length} operations`)
    const work = this.#runClients(cluster, over)
    const locking = this.#runLocks(cluster, over)
    const members = churn
      ? new Churn(cluster, new Random(`${seed}/churn`), recoverySeconds * 1000)
      : null
    const churning = members
      ?.run(over, churnRestMs)
      .catch((error) => this.#failRun(reasonFor(error)))
    try {
      const plan = plannedFaults(new Random(`${seed}/faults`), cluster.slots.length, faults, calm)
      const counts = await injectFaults(plan, cluster, this.#recorder, over)
      const workedMs = this.#recorder.nowMs - startedMs
      const { longestGapMs } = this.#recorder
      await churning
      // Hasty clients end at once. Patient clients wait for their answers first.
      const ofClients = { ...(await work), locks: await locking }
      const churnCounts = members?.counts ?? null
      return { faults: counts, churn: churnCounts, workedMs, longestGapMs, ...ofClients }
    } finally {
      clearTimeout(timer)
      this.#stopRun.abort()
    }
  }

  async #runLocks(cluster: TortureCluster, over: AbortSignal): Promise<LockCounts | null> {
    if (!this.#hasLocks) return null
    const clients = new LockClients({
      ...{ servers: cluster.addresses, warden: this.#warden, note: cluster.note },
      report: (problem) => this.#failRun(problem),
    })
    return clients.run(new Random(`${this.#options.seed}/locks`), over)
  }

  async #runClients(cluster: TortureCluster, over: AbortSignal) {
    const { seed, seconds, etcd, clients: count } = this.#options
    const random = new Random(`${seed}/clients`)
    const environment = {
      servers: cluster.slots.map((slot) => (etcd ? slot.etcdAddress : slot.address)),
      recorder: this.#recorder,
      report: (problem: string) => this.#failRun(problem),
      seconds,
      watchedRevision: () => watchedRevision(this.#watches),
    }
    if (etcd) {
      const clients = new KubernetesClients(environment, over)
      this.#informers = clients.informers
      await clients.run(count, random)
      const isLong = seconds >= fullCoverageSeconds && this.#problems.length === 0
      if (isLong && Object.values(clients.counts).includes(0)) {
        this.#failRun(`a part of the workload never happened: ${JSON.stringify(clients.counts)}`)
      }
      return { clientLives: count, etcd: clients.counts }
    }
    const clients = Array.from(
      { length: count },
      (_, slot) => new TortureClient(slot, random, environment),
    )
    await Promise.all([
      ...clients.map((client) => client.run(over)),
      holdLeases(environment, random.fork('leases'), over),
      compactHistory(environment, over),
    ])
    return { clientLives: clients.reduce((sum, one) => sum + one.clientsOpened, 0), etcd: null }
  }

  /** Restarts all servers, so that only data on disk remains, and waits until they agree. */
  async #restartAndSettle(cluster: TortureCluster, observation: ClusterObservation): Promise<void> {
    if (this.#problems.length > 0) return
    await this.#waitUntilSettled(observation, 'after all faults had ended')
    const slots = cluster.occupiedSlots
    cluster.note('killing and restarting all servers')
    await Promise.all(slots.map((slot) => cluster.kill(slot)))
    await orAborted(Promise.all(slots.map((slot) => cluster.start(slot))), this.#folderRun.signal)
    await this.#waitUntilSettled(observation, 'after all servers were killed and restarted')
  }

  async #waitUntilSettled(observation: ClusterObservation, when: string): Promise<void> {
    const recoveryMs = this.#options.recoverySeconds * 1000
    let reason: string | null = null
    const hasSettled = await waitUntil(
      async () => {
        reason = whyUnsettled(await observation.fetchStatuses())
        return reason === null
      },
      { timeoutMs: recoveryMs, pollMs: 50, signal: this.#folderRun.signal },
    )
    if (hasSettled) return
    this.#failRun(`the servers did not agree within ${recoveryMs / 1000} s ${when}: ${reason}`)
  }

  /** Waits until all leases expire, reads all keys, and writes the key that ends the watches. */
  async #finish(cluster: TortureCluster, watches: Promise<WatchReport[]>): Promise<WatchReport[]> {
    if (this.#problems.length > 0) return []
    const timeoutMs = this.#options.recoverySeconds * 1000
    const client = new StoreClient({ servers: cluster.addresses })
    const all = { ...defaultRange, keys: everyKey }
    const haveEnded = async (): Promise<boolean> =>
      (await client.range(all, { timeoutMs })).entries.every(({ leaseId }) => leaseId === 0n)
    try {
      await waitFor('keys are deleted if their leases are not renewed', haveEnded, timeoutMs)
      for (const request of [all, putOf(lastKey, lastKey, 0n)]) {
        const error = await this.#recorder.perform('final', client, request, timeoutMs)
        if (error !== null) throw error
      }
      setTimeout(() => this.#stopWatches.abort(), timeoutMs).unref()
      const reports = await watches
      const revisions = byRevision(reports[0]?.changes ?? []).map(([, changes]) => changes)
      this.#recorder.call('watch', { kind: 'history' })({ kind: 'history', revisions })
      return reports
    } catch (error) {
      this.#failRun(`at the end: ${reasonFor(error)}`)
      return []
    } finally {
      await client.close()
    }
  }

  /** Writes an HTML picture of the history, and returns the checker's explanation. */
  async #explainHistory(): Promise<readonly string[]> {
    const history = this.#recorder.history()
    const end = performance.now() + searchMaxMs
    const limit = { shouldStop: () => performance.now() >= end }
    const result = check(storeModel, history, limit)
    const diagnosis = diagnose(storeModel, result, limit)
    const picture = drawPicture({ title: 'torture', model: storeModel, history, result, diagnosis })
    await writeFile(join(this.#folderRun.folder, 'history.html'), picture)
    return diagnosis === null ? [] : explain(storeModel, history, result, diagnosis)
  }
}

/**
 * Returns why the cluster has not settled, or null. It has settled if there is one leader, the
 * others follow it, and all servers have applied the same log with the same result.
 */
export function whyUnsettled(statuses: readonly (ServerStatus | null)[]): string | null {
  const known = statuses.flatMap((status) => (status === null ? [] : [status]))
  if (known.length < statuses.length) {
    return `${statuses.length - known.length} of ${statuses.length} servers do not answer`
  }
  const leaders = known.filter(({ role }) => role === 'leader')
  const [leader] = leaders
  if (leader === undefined || leaders.length > 1) return `${leaders.length} servers lead`
  for (const { id, term, leaderId, lastApplied, lastLogIndex } of known) {
    if (leaderId !== leader.id || term !== leader.term) {
      return `${id} does not follow ${leader.id} in term ${leader.term}`
    }
    if (lastApplied !== leader.lastLogIndex || lastLogIndex !== leader.lastLogIndex) {
      return `${id} has applied ${lastApplied} of ${leader.lastLogIndex} entries`
    }
  }
  const parted = known.find(({ digest }) => digest !== leader.digest)
  return parted === undefined ? null : `the states of ${parted.id} and ${leader.id} differ`
}
