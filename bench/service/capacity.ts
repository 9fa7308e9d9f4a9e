/** Measures one system of the service: its highest rate, and the latencies and costs there. */
import type { Settings } from '../load/benchmark.js'
import type { Group } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import { RateSearch } from './rate-search.ts'
import type { Figures } from './rounds.ts'
import { runStep } from './step.ts'
import { Traffic } from './traffic.ts'
import type { StartedSystem } from './turns.ts'

export const highestRate = 'highest rate, requests/s'

const failuresName = 'failures in all steps, count'

export class Capacity {
  readonly #system: StartedSystem<Group>
  readonly #traffic: Traffic
  readonly #settings: Settings
  readonly #firstRate: number
  #search: RateSearch
  /** The figures of this round's highest step that has passed, or of its step at `--rate`. */
  #figures: Figures | null = null
  #failures = 0

  /** Node compiles the code in a closed loop, whose rate is also where the first search begins. */
  static warmUp(system: StartedSystem<Group>, settings: Settings): Promise<Capacity> {
    return system.takeTurn(async (group) => {
      const { measureMs } = settings
      const traffic = new Traffic(group)
      const loop = { inFlight: 48, warmUpMs: 3 * measureMs, measureMs }
      const { perSecond } = await closedLoop({ ...loop, operation: () => traffic.send() })
      await traffic.waitForJobs()
      return new Capacity(system, traffic, settings, Math.max(1, 0.8 * perSecond))
    })
  }

  constructor(system: StartedSystem<Group>, traffic: Traffic, settings: Settings, rate: number) {
    this.#system = system
    this.#traffic = traffic
    this.#settings = settings
    this.#firstRate = rate
    this.#search = new RateSearch(rate, { isNear: false })
  }

  get name(): string {
    return this.#system.name
  }

  get needsStep(): boolean {
    return this.#settings.rate === undefined ? !this.#search.isOver : this.#figures === null
  }

  /** Runs the next step, if the round needs one. */
  async step(): Promise<void> {
    const { rate } = this.#settings
    if (rate === undefined) await this.#search.step((tried) => this.#passes(tried))
    else await this.#passes(rate)
  }

  /** Returns the figures of the round. The next search begins at its result. */
  endRound(): Figures {
    const { highest } = this.#search
    const found = this.#settings.rate === undefined ? { [highestRate]: highest } : {}
    const figures = { ...found, ...this.#figures, [failuresName]: this.#failures }
    this.#search = new RateSearch(highest || this.#firstRate, { isNear: highest > 0 })
    this.#figures = null
    this.#failures = 0
    return figures
  }

  async #passes(rate: number): Promise<boolean> {
    const { figures, failures, hasPassed } = await this.#system.takeTurn((group) =>
      runStep(
        { system: this.#system, group, traffic: this.#traffic },
        rate,
        this.#settings.measureMs,
      ),
    )
    this.#failures += failures
    if (hasPassed || this.#settings.rate !== undefined) this.#figures = figures
    return hasPassed
  }
}
