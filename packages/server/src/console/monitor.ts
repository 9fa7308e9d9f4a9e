/**
 * Measures the cluster for all open consoles: it asks each member for its status, and passes the
 * answers to the diagnosis of `kontiki explain`. It measures less often while no console is open,
 * so that a newly opened console can still show the last minutes.
 */
import { KontikiError, type ServerReport, type ServerStatus } from 'kontiki'
import type { ObservingClient } from 'kontiki/internal/api/open-client/index.js'
import { noAddress } from 'kontiki/internal/base/server-address.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import {
  type ClusterView,
  clustersIn,
  highest,
  type ReportedServer,
  viewOf,
} from '../diagnosis/cluster-view.ts'
import { findingsOf } from '../diagnosis/findings.ts'
import { summarizeMachines } from '../diagnosis/machines.ts'
import { kindOf, raisedAlarms } from '../etcd/index.ts'
import { hasUsableCopy } from './keys.ts'
import { LockSearch } from './locks.ts'
import type { Measurement, MemberRow } from './messages.ts'
import { Events, Plots } from './past.ts'
import { alarmFinding, outageOf, problemsOf } from './problems.ts'
import { TaskSearch } from './tasks.ts'

/** The measurement interval while a console is open. `idleIntervalMs` applies otherwise. */
const activeIntervalMs = 500
const idleIntervalMs = 5000

const readTimeoutMs = 1000

interface MonitorParts {
  readonly member: RunningStore
  readonly client: Pick<ObservingClient, 'status'>
  /** Returns the addresses of the members by their names. */
  readonly addresses: () => Readonly<Record<string, string>>
}

export class Monitor {
  readonly locks: LockSearch
  readonly tasks: TaskSearch
  readonly #parts: MonitorParts
  readonly #plots = new Plots()
  readonly #events = new Events()
  readonly #roundTrips = new Map<string, { readonly at: number; readonly ms: number }>()
  #latestMeasurement: Measurement | null = null
  #nextMeasurement: Promise<Measurement> | null = null
  #latencyMs: number | null = null
  #readStartedAt: number | null = null
  /** The commit indexes of the last two measurements. A member below the older index is lagging. */
  #commitIndexes: readonly number[] = []

  constructor(parts: MonitorParts) {
    this.#parts = parts
    this.locks = new LockSearch(parts.member)
    this.tasks = new TaskSearch(parts.member)
  }

  /** Measures until the server is closed. */
  start(): void {
    // Ignore errors here: the next console that requests a measurement gets the error itself.
    const measure = (): void => void this.after(-1).catch(() => {})
    const timer = setInterval(measure, idleIntervalMs).unref()
    this.#parts.member.server.on('closed', () => clearInterval(timer))
    measure()
  }

  /** Resolves with a recent measurement, other than the one with the sequence number `number`. */
  after(number: number): Promise<Measurement> {
    const latest = this.#latestMeasurement
    const ageMs = latest === null ? Infinity : Math.abs(Date.now() - latest.at)
    const waitMs = Math.max(0, activeIntervalMs - ageMs)
    if (latest !== null && latest.number !== number && waitMs > 0) return Promise.resolve(latest)
    const { member } = this.#parts
    this.#nextMeasurement ??= member
      .sleep(waitMs, member.closed)
      .then(() => this.#measure())
      .finally(() => {
        this.#nextMeasurement = null
      })
    return this.#nextMeasurement
  }

  async #measure(): Promise<Measurement> {
    const { member, addresses } = this.#parts
    const at = Date.now()
    const own = member.server.status()
    const hasData = hasUsableCopy(member)
    const all = Object.entries({ ...addresses(), [own.id]: member.server.address })
    member.peers.measureRoundTrips((id, ms) => this.#roundTrips.set(id, { at: Date.now(), ms }))
    this.#measureLatency()
    // Do not wait for the lock search, which may hang. Its previous result is shown until it ends.
    this.locks.refresh().catch(() => {})
    const reports = await Promise.all(all.map(([id, address]) => this.#askStatus(id, address, own)))
    const view = viewOf(reports)
    const members = view.servers.map((server) => this.#rowOf(server, view, at))
    const alarms = [...new Set(raisedAlarms(member.machine).map(kindOf))]
    const findings = [...findingsOf(clustersIn(reports), view), ...alarms.map(alarmFinding)]
    const commitIndex = highest(reports.map(({ status }) => status?.commitIndex ?? 0)) ?? 0
    this.#commitIndexes = [...this.#commitIndexes, commitIndex].slice(-2)
    // The size of a copy that is being replayed would look like a loss, and its replay like writes.
    this.#plots.add(at, hasData ? view : viewOf([]), this.#latencyMs)
    const { revision, keys, leases, bytes, historyBytes, quotaBytes } = member.machine.describe()
    const figures = { revision, keys, leases, bytes, historyBytes, quotaBytes }
    this.#latestMeasurement = {
      number: (this.#latestMeasurement?.number ?? 0) + 1,
      at,
      server: own.id,
      currentAt: this.#isUpToDate(own, view, members)
        ? at
        : (this.#latestMeasurement?.currentAt ?? null),
      problems: problemsOf(view, members, findings, alarms),
      findings,
      members,
      store: hasData ? figures : null,
      machines: summarizeMachines(view),
      points: this.#plots.points,
      events: this.#events.list,
      hasEarlierEvents: this.#events.hasEarlier,
    }
    return this.#latestMeasurement
  }

  async #askStatus(id: string, address: string, own: ServerStatus): Promise<ServerReport> {
    try {
      const status = id === own.id ? own : await this.#parts.client.status(address)
      if (status.id === id) return { id, address, status, error: null }
      throw new KontikiError('BAD_ANSWER', 'notApplied', `${status.id} answers at ${address}`)
    } catch (error) {
      if (!(error instanceof KontikiError)) throw error
      return { id, address, status: null, error }
    }
  }

  /** Times the confirmation of a linearizable read, which is not counted as a request. */
  #measureLatency(): void {
    const began = performance.now()
    if (this.#readStartedAt !== null) {
      if (began - this.#readStartedAt > readTimeoutMs) this.#latencyMs = null
      return
    }
    this.#readStartedAt = began
    this.#parts.member.afterReadIndex((isCurrent) => {
      this.#readStartedAt = null
      this.#latencyMs = isCurrent ? performance.now() - began : null
    })
  }

  #isUpToDate(own: ServerStatus, view: ClusterView, members: readonly MemberRow[]): boolean {
    if (own.notCurrent !== undefined) return false
    const isBehind = members.some((one) => one.id === own.id && (one.isLagging || one.isRemoved))
    return outageOf(view) === null && own.leaderId === view.leader?.id && !isBehind
  }

  /** Builds the table row of a member, and records the member's events. */
  #rowOf({ id, status, lag, ...server }: ReportedServer, view: ClusterView, at: number): MemberRow {
    const address = server.address === noAddress ? null : server.address
    const before = this.#latestMeasurement?.members.find((one) => one.id === id)
    const since = before?.unreachableSince ?? null
    if (status === null) {
      if (since === null) this.#events.add(at, id, 'does not answer')
      const figures = before?.figures ?? null
      const unreachableSince = since ?? at
      return { id, address, unreachableSince, isLagging: false, isRemoved: false, figures }
    }
    if (since !== null) this.#events.add(at, id, 'answers again')
    this.#events.addReported(status, at)
    const { role, part, versions, disk, uptimeMs, lastApplied } = status
    const isRemoved = wasRemoved(status, view)
    const ping = this.#roundTrips.get(id)
    const figures = {
      at,
      role: isRemoved ? 'removed' : part === 'voter' ? role.replace('preC', 'pre-c') : part,
      lag: view.leader === null || isRemoved ? null : lag,
      roundTripMs:
        ping !== undefined && ping.at >= (this.#latestMeasurement?.at ?? 0) ? ping.ms : null,
      version: versions.release,
      disk,
      uptimeMs,
      certificateExpiresAt: status.certificateExpiresAt ?? null,
    }
    const isBehind = this.#commitIndexes.length > 1 && lastApplied < (this.#commitIndexes[0] ?? 0)
    const isLagging = isBehind && !isRemoved
    return { id, address, unreachableSince: null, isLagging, isRemoved, figures }
  }
}

/** A member that was removed while it was down still reports itself as a voter or a learner. */
function wasRemoved({ id, part }: ServerStatus, view: ClusterView): boolean {
  const { leader, voters, votersOld, learners } = view
  if (leader === null || part === 'joining') return part === 'removed'
  return ![...voters, ...(votersOld ?? []), ...learners].includes(id)
}
