/** The name service of the discovery world. Its answers can be late, incomplete, or fail. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/raft'
import type { Simulation } from '../time/simulation.ts'

export class NameService {
  readonly #world: Simulation
  readonly #random: Random
  /** The addresses of the running instances, after each change. */
  readonly #history: { readonly at: Milliseconds; readonly addresses: readonly string[] }[] = []
  #faults: { readonly ageMaxMs: Milliseconds; readonly omits: number; readonly fails: number }

  constructor(world: Simulation, random: Random) {
    this.#world = world
    this.#random = random
    this.#faults = {
      ageMaxMs: random.pick([0, 1000, 10_000]),
      omits: random.pick([0, 0.2, 0.5]),
      fails: random.pick([0, 0.2]),
    }
  }

  publish(addresses: readonly string[]): void {
    this.#history.push({ at: this.#world.now, addresses })
  }

  heal(): void {
    this.#faults = { ageMaxMs: 0, omits: 0, fails: 0 }
  }

  answer(): readonly string[] | Error {
    const { ageMaxMs, omits, fails } = this.#faults
    const random = this.#random
    if (random.chance(fails)) return new Error('the name server has failed')
    const then = this.#world.now - random.float() * ageMaxMs
    const known = this.#history.findLast(({ at }) => at <= then)?.addresses ?? []
    return known.filter(() => !random.chance(omits))
  }
}
