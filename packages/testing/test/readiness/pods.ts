/** Simulated instances with `discover`, and their readiness as a platform sees it. */
import { Random } from 'kontiki/internal/base/random.js'
import { expect } from 'vitest'
import { Platform } from '../../src/sim/discovery/platform.ts'
import { SelfRepair } from '../../src/sim/faults/damage-repair.ts'
import { drawHostOptions } from '../../src/sim/host-runs.ts'
import type { WorldServer } from '../../src/sim/hosts/server.ts'
import { faultNamed, HostWorld, Marks } from '../../src/sim/index.ts'
import { DiscoveryChecks } from '../../src/sim/workloads/discovery-checks.ts'
import { StoreClients } from '../../src/sim/workloads/store.ts'

export type Pod = WorldServer

/** For this long after its host has failed, a pod still counts as ready. */
export const noticeMs = 8000

interface PodSettings {
  readonly count: number
  readonly size?: number
  readonly missingVoterMs: number | undefined
  readonly seed?: number
}

export class Pods {
  readonly world: HostWorld
  readonly all: Pod[] = []
  readonly ready = new Set<Pod>()
  readonly #platform: Platform
  readonly #missingVoterMs: number | undefined

  /** Starts the pods, and runs until all are ready. */
  constructor({ count, size = 3, missingVoterMs, seed = 1 }: PodSettings) {
    const random = new Random(seed)
    const drawn = drawHostOptions(random, 'discovery', { servers: size, faults: null })
    this.world = new HostWorld({
      options: {
        ...drawn,
        hasLedger: false,
        hasUpgrade: false,
        snapshots: {},
        reserveBytes: 16 * 1024,
      },
      random,
      faultNamed,
      marks: new Marks(),
      createWorkloads: (world) => [
        new Platform(world),
        new DiscoveryChecks(world),
        new StoreClients(world),
        new SelfRepair(world),
      ],
    })
    this.#missingVoterMs = missingVoterMs
    this.#platform = this.world.workload(Platform) as Platform
    this.#platform.heal()
    while (this.all.length < count) this.add()
    expect(this.runUntil(() => this.ready.size === count)).toBe(true)
  }

  /** Whether a majority of the voters runs. */
  get hasMajority(): boolean {
    const voters = this.world.checkers?.committedConfiguration().voters ?? []
    return 2 * this.world.running.filter(({ id }) => voters.includes(id)).length > voters.length
  }

  /** Returns false if the condition does not hold within the time. */
  runUntil(condition: () => boolean, withinMs = 25_000): boolean {
    const end = this.world.now + withinMs
    while (!condition() && this.world.now < end) this.run(50)
    return condition()
  }

  run(ms: number): void {
    this.world.later(ms, () => {})
    this.world.play(this.world.wait(ms))
    expect(this.world.failure).toBeNull()
  }

  /** Starts a pod with an empty disk. */
  add(): Pod {
    const pod = this.#platform.add()
    this.all.push(pod)
    this.callReady(pod)
    return pod
  }

  start(...pods: Pod[]): void {
    for (const pod of pods) {
      this.#platform.restart(pod)
      this.callReady(pod)
    }
  }

  stop(...pods: Pod[]): void {
    for (const pod of pods) {
      this.ready.delete(pod)
      if (pod.isUp) pod.close()
    }
    expect(this.runUntil(() => pods.every(({ isUp }) => !isUp))).toBe(true)
  }

  /** The host of the pod fails, and the platform notices that only later. */
  fail(pod: Pod): void {
    pod.crash('power')
    this.world.later(noticeMs, () => this.ready.delete(pod))
  }

  callReady(pod: Pod): void {
    const done = ({ error }: { readonly error: Error | null }): void => {
      if (error === null) this.ready.add(pod)
    }
    this.ready.delete(pod)
    pod.running?.host.ready(Infinity, done, this.#missingVoterMs)
  }
}
