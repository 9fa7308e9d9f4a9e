/** A server of a `HostWorld`. It reports its saves and applied entries to Raft's checkers. */

import { ownClientOptions } from 'kontiki/internal/api/calls/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { HostParts, HostPlan, ServerEvents } from 'kontiki/internal/cluster/host/index.js'
import type { Start } from 'kontiki/internal/cluster/member/index.js'
import {
  isRebuilding,
  type Milliseconds,
  type RaftState,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { memberMachine } from 'kontiki/internal/store/open-store/index.js'
import type { Checkers } from '../checkers/index.ts'
import type { CrashKind } from '../disk/disk.ts'
import type { ClusterProcess } from '../time/process.ts'
import type { FaultTarget } from '../world/nemesis.ts'
import { withCheckers } from './open-data.ts'
import { type GivenParts, SimHost } from './sim-host.ts'
import type { HostWorld } from './world.ts'

export class WorldServer extends SimHost implements FaultTarget {
  readonly place: number
  /** What the server does if it starts with an empty directory. */
  startsBy: Start = 'discover'
  /** The version of the program in its current or last process. */
  version = 1
  /** The incarnation of its data directory; 0 before the first start. */
  incarnation = 0
  startedAt: Milliseconds = 0
  /** Whether the server stays down for good. */
  isRetired = false
  /** Whether the server has lost data, and must leave the cluster and join again. */
  mustRejoin = false
  /**
   * Whether it runs with a stale data directory. The other servers must reject it, so
   * the checkers treat it as down. If it is accepted after all, the checkers find that votes and
   * entries are missing.
   */
  isOutdated = false
  #timesEmptied = 0
  /** The codes of the warnings of the current process. */
  readonly #warnings = new Set<string>()
  readonly #world: HostWorld

  constructor(world: HostWorld, id: ServerId, place: number, name: string = id) {
    super(world, id, world.random.fork(name), { disk: world.options.disk, clockDriftMax, name })
    this.place = place
    this.#world = world
  }

  override get state(): RaftState | null {
    return this.isOutdated ? null : super.state
  }

  /** Null while the checkers must ignore this server. */
  get checkers(): Checkers | null {
    return this.isOutdated ? null : this.#world.checkers
  }

  get isActive(): boolean {
    return this.isUp && !this.isPaused && !this.isClosing
  }

  /** Records that the server's files are damaged, until its disk is emptied. */
  recordDamage(): void {
    const before = this.#timesEmptied
    this.#world.faults.addDamage(this.name, 'damage', () => this.#timesEmptied === before)
  }

  /** Records the outages that have begun. Many faults and workloads cause each of them. */
  recordOutages(): void {
    if (!this.isActive) this.#record('down', () => !this.participates)
    if (this.isClosing || this.isOutdated) this.#record('leaving', () => !this.participates)
    if (this.lagMs > 0) this.#record('lags', () => this.lagMs > 0)
    if (this.#hasWrongAddress) this.#record('wrongAddress', () => this.#hasWrongAddress)
    if (!this.participates && this.#world.faults.mayHaveLostData(this.name))
      this.#record('repair', () => !this.participates)
  }

  #record(kind: string, lasts: () => boolean): void {
    const { faults } = this.#world
    if (!faults.has(this.name, kind, Infinity)) faults.addOutage(this.name, kind, lasts)
  }

  /** Whether the server runs, has joined its cluster, and waits for no search or repair. */
  get participates(): boolean {
    const { state, running } = this
    if (state === null || !this.isActive || !running?.host.member.participates) return false
    return state.wasMember && !isRebuilding(state)
  }

  /** Whether the server has yet to learn the address of a running member, or its own. */
  get #hasWrongAddress(): boolean {
    for (const id of this.state?.configuration.addresses.keys() ?? []) {
      const other = this.#world.server(id)
      if (other?.isUp && other.address !== this.running?.host.member.addressOf(id)) return true
    }
    return false
  }

  override pause(): void {
    super.pause()
    this.recordOutages()
  }

  override start(): void {
    this.recordOutages()
    this.startedAt = this.#world.now
    this.#warnings.clear()
    try {
      super.start()
    } catch (error) {
      this.#world.stopped(this.id, error as Error)
    }
  }

  /** Crashes the server. By default its connections are reset, even after a power failure. */
  override crash(kind: CrashKind, isSilent: boolean = false): void {
    super.crash(kind, isSilent)
  }

  /** Ends the process, and empties the data directory. */
  empty(): void {
    this.crash('kill')
    this.disk.wipe()
    this.#timesEmptied += 1
    this.#world.faults.observe()
    this.isOutdated = false
    this.#world.checkers?.emptied(this.id, this.incarnation)
    this.#world.tell(`the directory of ${this.id} is emptied`)
  }

  protected prepare(process: ClusterProcess, random: Random): GivenParts | null {
    const world = this.#world
    let plan = this.#hostPlan()
    for (const workload of world.workloads) plan = workload.plan?.(this, plan) ?? plan
    const data = withCheckers(world, this, this.openData(process, plan, random))
    this.incarnation = data.incarnation
    // Return no digest while a database is damaged: its errors make this server's state differ.
    const digest = (): number | null => {
      if (world.faults.has(this.name, 'damagedDatabase', Infinity)) return null
      return this.running?.host.member.replica?.digest ?? null
    }
    let parts: GivenParts = {
      plan,
      data,
      servers: new Map([[this.id, this.address]]),
      emit: this.#emit,
      clientDialer: world.dialerWithPings(process),
      observer: {
        applied: (entry) => this.checkers?.applied(this.id, entry, digest()),
        restored: (snapshot) => this.checkers?.restored(this.id, snapshot, digest()),
      },
    }
    for (const workload of world.workloads) parts = workload.parts?.(this, parts, process) ?? parts
    return parts
  }

  protected override started(): void {
    this.#world.updateClients()
    for (const workload of this.#world.workloads) workload.started?.(this)
  }

  protected override ended(kind: CrashKind): void {
    for (const workload of this.#world.workloads) workload.ended?.(this, kind)
  }

  #hostPlan(): HostPlan {
    const { raft, service, snapshots, segmentBytes, reserveBytes, tailBytes } = this.#world.options
    return {
      id: this.id,
      start: this.startsBy,
      // Without the cluster id, a joining server could join an unauthenticated peer's cluster.
      clusterId: this.startsBy === 'join' ? this.#world.clusterId : '',
      rebuild: true,
      machine: memberMachine(),
      client: ownClientOptions(),
      // The simulated programs are correct, so even a warning about a replay is a failure.
      snapshots: { ...snapshots, acceptChangedReplay: false },
      ...{ raft, service, segmentBytes, reserveBytes, tailBytes },
    }
  }

  readonly #emit: HostParts['emit'] = (name, event) => {
    const world = this.#world
    if (name === 'role') {
      const { role, term } = event as ServerEvents['role']
      world.tell(`${this.name} is ${role} in term ${term}`)
      if (role === 'leader') world.leader = this
    } else if (name === 'decision') {
      world.tell(`${this.name} ${(event as ServerEvents['decision']).text}`)
    } else if (name === 'warning') {
      const { code, text } = event as ServerEvents['warning']
      // Log each warning code once, or repeated warnings would push out all other lines.
      if (!this.#warnings.has(code)) world.tell(`${this.name} warns: ${code} ${text}`)
      this.#warnings.add(code)
      for (const workload of world.workloads) workload.warned?.(this, code, text)
    }
  }
}

const clockDriftMax = 0.01
