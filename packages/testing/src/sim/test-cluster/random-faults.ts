/**
 * Random faults for a test cluster: servers crash and restart, are paused, or are cut off. A
 * majority is always running, so that commands succeed in the end.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { TestCluster, TestServer } from './test-cluster.ts'

/** The mean time between two faults. It allows for about two or three elections. */
const meanFaultIntervalMs = 1500

export class RandomFaults {
  readonly #cluster: TestCluster
  readonly #random: Random
  readonly #timeScale: number
  #isOver = false

  /** `pace` scales all durations. */
  constructor(cluster: TestCluster, pace: number = 1) {
    this.#cluster = cluster
    this.#timeScale = pace
    this.#random = cluster.random.fork('faults')
    this.#scheduleNextFault()
  }

  /** Stops causing faults. Servers that are down, paused or cut off remain in that state. */
  end(): void {
    this.#isOver = true
  }

  #scheduleNextFault(): void {
    this.#later(-meanFaultIntervalMs * Math.log(1 - this.#random.float()), () => {
      this.#injectFault()
      this.#scheduleNextFault()
    })
  }

  #injectFault(): void {
    const { servers } = this.#cluster
    const victims = servers.filter((server) => isWell(server) && this.#canSpare(server))
    if (servers.length > 1 && this.#random.chance(0.3)) {
      this.#partition()
    } else if (victims.length > 0) {
      const victim = this.#random.pick(victims)
      const pauses = this.#random.chance(0.3)
      if (pauses) victim.pause()
      else victim.crash(this.#random.chance(0.5) ? 'power' : 'kill')
      this.#later(this.#random.between(50, 3000), () => {
        if (pauses && victim.isPaused) victim.resume()
        if (!pauses && !victim.isUp && this.#cluster.servers.includes(victim)) victim.start()
      })
    }
  }

  /** Whether a majority runs without this server, before and after a change of the members. */
  #canSpare(server: TestServer): boolean {
    return this.#cluster.memberSets().every((members) => {
      return 2 * members.filter((one) => one !== server && isWell(one)).length > members.length
    })
  }

  #partition(): void {
    const names = this.#random.shuffle(this.#cluster.servers.map(({ id }) => id))
    const size = this.#random.integer(1, names.length - 1)
    this.#cluster.partition([names.slice(0, size), names.slice(size)])
    this.#later(this.#random.between(50, 2000), () => this.#cluster.heal())
  }

  #later(delayMs: Milliseconds, action: () => void): void {
    this.#cluster.later(delayMs * this.#timeScale, () => {
      if (!this.#isOver) action()
    })
  }
}

function isWell(server: TestServer): boolean {
  return server.isUp && !server.isPaused
}
