/** A simulated DNS for discovery. Its answers can be stale or incomplete, or can fail. */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type { Simulation } from '../time/simulation.ts'

export class NameService {
  readonly #world: Simulation
  readonly #random: Random
  /** A history of the running instances' addresses, with one element for each change. */
  readonly #addressHistory: { readonly at: Milliseconds; readonly addresses: readonly string[] }[] =
    []
  #faults: { readonly ageMaxMs: Milliseconds; readonly omits: number; readonly fails: number }
  /** Stale addresses that DNS still lists, each with the time at which its record expires. */
  readonly #staleAddresses = new Map<string, Milliseconds>()
  #frozenPeriod = { at: 0, until: 0 }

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
    this.#addressHistory.push({ at: this.#world.now, addresses })
  }

  addStale(address: string, forMs: Milliseconds): void {
    this.#staleAddresses.set(address, this.#world.now + forMs)
  }

  /** Keeps answering with the current addresses for a while. */
  freeze(forMs: Milliseconds): void {
    this.#frozenPeriod = { at: this.#world.now, until: this.#world.now + forMs }
  }

  heal(): void {
    this.#staleAddresses.clear()
    this.freeze(0)
    this.#faults = { ageMaxMs: 0, omits: 0, fails: 0 }
  }

  answer(): readonly string[] | Error {
    const { ageMaxMs, omits, fails } = this.#faults
    const random = this.#random
    if (random.chance(fails)) return new Error('the name server has failed')
    const { now } = this.#world
    const then =
      (now < this.#frozenPeriod.until ? this.#frozenPeriod.at : now) - random.float() * ageMaxMs
    const known = this.#addressHistory.findLast(({ at }) => at <= then)?.addresses ?? []
    const stale = [...this.#staleAddresses].flatMap(([address, until]) =>
      now < until ? address : [],
    )
    return [...stale, ...known].filter(() => !random.chance(omits))
  }
}
