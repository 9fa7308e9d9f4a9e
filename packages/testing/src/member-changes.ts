/**
 * Changes the members of a simulated cluster, with the code of `openAdmin`. Changes run one after
 * another, and each is repeated until it is complete, so the members are always well defined.
 */

import { sleep } from 'kontiki/internal/api/calls/index.js'
import { ClusterAdmin } from 'kontiki/internal/api/open-client/index.js'
import { KontikiError } from 'kontiki/internal/base/errors.js'
import { OptionError } from 'kontiki/internal/base/options.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { clusterServersMax } from './cluster-settings.ts'
import type { TestCluster, TestServer } from './sim/index.ts'
import { ProcessRuntime, untrackedWaits } from './simulated-program.ts'
import type { SimulatedTime } from './simulated-time.ts'

/** A change adds a new server, removes one, or does both at once. */
export interface WantedChange {
  readonly adds: boolean
  readonly leaving?: TestServer
}

/** The mean time from the end of one random change to the next. */
const meanChangeIntervalMs = 1500

/** The pause before a change is repeated, for example after too few members have answered. */
const retryPauseMs = 200

/** The operator's host name. No client can have it, because their names contain no spaces. */
const operatorHost = 'the operator'

export class MemberChanges {
  /** What the current change is waiting for. */
  progress = 'it has not begun'
  readonly #world: TestCluster
  readonly #time: SimulatedTime
  readonly #runtime: ProcessRuntime
  readonly #admin: ClusterAdmin
  #lastChange: Promise<unknown> = Promise.resolve()
  #pendingCount = 0
  #isRandom = false

  constructor(world: TestCluster, time: SimulatedTime) {
    const process = world.makeProcess(operatorHost)
    this.#world = world
    this.#time = time
    this.#runtime = new ProcessRuntime(world, untrackedWaits, process)
    this.#admin = new ClusterAdmin(world.makeClient(process), this.#runtime)
  }

  get isPending(): boolean {
    return this.#pendingCount > 0
  }

  /** Queues a change, and resolves with the name of any new server. It does not advance time. */
  run(wanted: WantedChange): Promise<ServerId | undefined> {
    // The promises of the change must run after each event, before more simulated time passes.
    const interrupt = (): void => this.#time.interrupt()
    this.#time.watch(interrupt)
    this.#pendingCount += 1
    const change = this.#lastChange
      .then(() => this.#carryOut(wanted))
      .finally(() => {
        this.#pendingCount -= 1
        this.#time.unwatch(interrupt)
      })
    this.#lastChange = change.catch(() => {})
    return change
  }

  /** Adds, removes and replaces members at random, until `endRandomChanges` is called. */
  startRandomChanges(): void {
    this.#isRandom = true
    this.#scheduleRandomChange(this.#world.random.fork('member changes'))
  }

  endRandomChanges(): void {
    this.#isRandom = false
  }

  #scheduleRandomChange(random: Random): void {
    const scheduleNext = (): void => this.#scheduleRandomChange(random)
    this.#world.later(-meanChangeIntervalMs * Math.log(1 - random.float()), () => {
      if (!this.#isRandom) return
      if (this.isPending) scheduleNext()
      else this.run(this.#randomChange(random)).then(scheduleNext, this.#fail)
    })
  }

  /** Keeps three members, unless there were fewer at first, and adds at most two. */
  #randomChange(random: Random): WantedChange {
    const { servers, options } = this.#world
    const leaving = random.pick(servers)
    const choices: WantedChange[] = [{ adds: true, leaving }]
    if (servers.length > Math.min(options.servers, 3)) choices.push({ adds: false, leaving })
    if (servers.length < Math.min(options.servers + 2, clusterServersMax)) {
      choices.push({ adds: true })
    }
    return random.pick(choices)
  }

  readonly #fail = (error: Error): void => this.#world.problem(error.message, error)

  async #carryOut({ adds, leaving: wanted }: WantedChange): Promise<ServerId | undefined> {
    const world = this.#world
    const leaving = world.servers.find((server) => server === wanted)
    if (!adds && leaving === undefined) return undefined
    if (wanted !== leaving)
      throw new OptionError('id', `must be a member; ${wanted?.id} is removed`)
    const count = world.servers.length + Number(adds) - Number(leaving !== undefined)
    if (count < 1 || count > clusterServersMax) {
      const problem = `a simulated cluster has 1 to ${clusterServersMax} members, not ${count}`
      throw new KontikiError('REFUSED', 'notApplied', problem)
    }
    const joining = adds ? world.startJoiningServer() : undefined
    world.change = { joining, leaving }
    await this.#repeatUntilComplete()
    world.change = {}
    if (leaving !== undefined) world.retire(leaving)
    world.tell(`the members are ${world.servers.map(({ id }) => id).join(' ')}`)
    return joining?.id
  }

  async #repeatUntilComplete(): Promise<void> {
    const { joining, leaving } = this.#world.change
    const onProgress = (line: string): void => {
      this.progress = line
      this.#world.tell(`${operatorHost}: ${line}`)
    }
    const [admin, settings] = [this.#admin, { onProgress }]
    for (; ; await sleep(this.#runtime, retryPauseMs)) {
      try {
        if (joining && leaving) {
          await admin.replaceServer(leaving.id, joining.id, joining.address, settings)
        } else if (joining) await admin.addServer(joining.id, joining.address, settings)
        else if (leaving) await admin.removeServer(leaving.id, settings)
        return
      } catch (error) {
        if (!(error instanceof KontikiError)) throw error
        onProgress(error.message)
      }
    }
  }
}
