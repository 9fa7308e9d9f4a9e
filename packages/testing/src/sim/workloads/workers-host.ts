/**
 * The processes that share the directory of one server. The server's own process is the holder. If
 * another workload ends that process, the whole host goes down, with all workers.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import { type HostLink, Workers } from 'kontiki/internal/link'
import type { Milliseconds } from 'kontiki/internal/raft'
import type { Features } from 'kontiki/internal/state-machine'
import type { CrashKind } from '../disk/disk.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { RunningHost } from '../hosts/sim-host.ts'
import type { HostWorld } from '../hosts/world.ts'
import { laterIn, SimWorker, socketOf } from './workers-process.ts'

const identity = { settings: {}, secrets: [], process: '' }

export class SharedHost {
  readonly server: WorldServer
  /** The workers, including one that has taken over. */
  readonly workers: Set<SimWorker> = new Set()
  /** The worker that has started the member; null if the member has a process of its own. */
  holder: SimWorker | null = null
  readonly #world: HostWorld
  readonly #random: Random
  #served!: Workers
  #link!: HostLink
  #known!: Features
  #expected: Features | null = null
  /** Whether the holder ends alone, so that the workers remain. */
  #endsAlone = false
  /** Whether this workload has ended a holder, so that no other one will restart the server. */
  #isOrphaned = false
  /** Whether the last holder has closed without an attempt to hand over its seat. */
  #hasKeptSeat = false
  /** Called when all processes have ended after `stopAll`; null at other times. */
  #stopped: (() => void) | null = null

  constructor(world: HostWorld, server: WorldServer, random: Random) {
    this.#world = world
    this.server = server
    this.#random = random
  }

  /** Whether the member runs, and another worker is attached to it. */
  get isShared(): boolean {
    const isAttached = ({ state, isLeaving }: SimWorker) => state === 'attached' && !isLeaving
    const { isActive, isRetired } = this.server
    return isActive && !isRetired && !this.isStopping && [...this.workers].some(isAttached)
  }

  get isStopping(): boolean {
    return this.#stopped !== null
  }

  started({ host, process, parts }: RunningHost): void {
    const served = new Workers(host, {
      identity,
      expected: this.#expected,
      later: laterIn(process),
    })
    const hasSuccessor = (): boolean => this.#endsAlone && served.hasSuccessor
    host.workers = {
      get hasSuccessor() {
        return hasSuccessor()
      },
      limit: (features) => served.limit(features),
      close: () => {
        this.#hasKeptSeat = hasSuccessor()
        served.close()
      },
    }
    this.#served = served
    this.#link = socketOf(this.#world, process, served.accept)
    this.#known = parts.plan.machine.features?.known as Features
    this.#expected = null
    // The platform has started the instance again.
    if (this.holder === null) this.#stopped = null
  }

  ended(kind: CrashKind): void {
    const goesDown = !this.#endsAlone || kind === 'power' || this.server.isRetired
    this.#served.release()
    this.#endsAlone = false
    if (goesDown) this.#hasKeptSeat = false
    for (const worker of this.workers) if (goesDown || worker === this.holder) this.#end(worker)
    this.holder = null
    this.#whenEmpty()
  }

  addWorker(version: number, reportsFeatures: boolean = true): void {
    const names = this.#known.names.map((name) => name.replace(/@\d+$/, `@${version}`))
    const known = reportsFeatures ? { ...this.#known, names } : null
    const place = {
      id: this.server.id,
      link: () => this.#link,
      start: (worker: SimWorker, expected: Features | null) => this.#start(worker, expected),
    }
    this.workers.add(new SimWorker(this.#world, place, { version, known }, this.#random.fork('w')))
  }

  /** Ends only the process that runs the member. */
  endHolder(how: 'close' | 'kill'): void {
    if (!this.server.isUp || this.server.isClosing) return
    this.#endsAlone = true
    this.#isOrphaned = true
    if (how === 'kill') this.server.crash('kill')
    else this.server.close()
  }

  /** Sends SIGTERM to a worker. */
  stop(worker: SimWorker): void {
    if (worker.isLeaving || !this.workers.has(worker)) return
    worker.leave(() => {
      if (worker === this.holder) return this.endHolder('close')
      this.#end(worker)
      this.#whenEmpty()
    })
  }

  /** Sends SIGTERM to all processes, each at a random moment within a time. */
  stopAll(withinMs: Milliseconds, stopped: () => void): void {
    const later = (action: () => void) =>
      this.#world.later(this.#random.between(0, withinMs), action)
    this.#stopped = stopped
    const { lives } = this.server
    if (this.holder === null) later(() => this.server.lives === lives && this.endHolder('close'))
    for (const worker of this.workers) later(() => this.stop(worker))
  }

  #start(worker: SimWorker, expected: Features | null): boolean {
    const { server } = this
    if (server.isUp) return false
    this.holder = worker
    this.#expected = expected
    if (!server.isRetired) server.start()
    const { marks } = this.#world
    if (server.isUp) marks.hit('worker took over a member')
    else this.ended('power')
    if (server.isUp && worker.isLeaving) marks.hit('closing worker took over a seat')
    return true
  }

  #end(worker: SimWorker): void {
    worker.kill()
    this.workers.delete(worker)
  }

  #whenEmpty(): void {
    const { server } = this
    if (server.isUp || this.workers.size > 0) return
    if (this.#hasKeptSeat) {
      this.#world.fail('seats are kept', `no process of ${server.id} has handed over its seat`)
    }
    const stopped = this.#stopped
    this.#stopped = null
    if (stopped !== null) stopped()
    else if (this.#isOrphaned) this.#world.nemesis.startLater(server)
    this.#isOrphaned = false
  }
}
