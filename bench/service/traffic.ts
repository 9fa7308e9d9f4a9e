/** The users and the load balancer of the service: sends requests to the instances. */
import { setTimeout as delay } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import type { Group } from '../load/group.mjs'
import { type Request, randomRequest } from './requests.ts'

export const instances: readonly number[] = [0, 1, 2]

export interface Outcome {
  readonly request: Request
  /** From the planned arrival, so that a busy host cannot hide a wait by sending late. */
  readonly latencyMs: number
  readonly error: string | null
}

export class Traffic {
  readonly #group: Group
  #serving = [...instances]
  /** The instance of each request that has no answer yet. */
  readonly #unanswered = new Map<Request, number>()
  #lastId = 0

  constructor(group: Group) {
    this.#group = group
  }

  get inFlight(): number {
    return this.#unanswered.size
  }

  /** Sends a random request to the next instance. */
  async send(plannedMs: number = performance.now()): Promise<Outcome> {
    const request = randomRequest(++this.#lastId)
    const instance = this.#serving[request.id % this.#serving.length] as number
    this.#unanswered.set(request, instance)
    const error = await this.#group.ask(instance, 'serve', { request }).then(
      () => null,
      ({ message }: Error) => `instance ${instance}: ${message}`,
    )
    this.#unanswered.delete(request)
    return { request, latencyMs: performance.now() - plannedMs, error }
  }

  /**
   * Sends requests at the times of a Poisson process, whether or not earlier ones have been
   * answered, until `isOver`. Resolves when all have an outcome.
   */
  async offer(
    perSecond: number,
    isOver: () => boolean,
    onOutcome: (outcome: Outcome) => void,
  ): Promise<void> {
    let plannedMs = performance.now()
    while (!isOver()) {
      while (plannedMs <= performance.now()) {
        void this.send(plannedMs).then(onOutcome)
        plannedMs -= (1000 * Math.log(1 - Math.random())) / perSecond
      }
      await delay(Math.max(1, plannedMs - performance.now()))
    }
    await waitFor('all requests are answered', () => this.inFlight === 0, 120_000)
  }

  /** Sends no further requests to an instance. Resolves when its requests have an outcome. */
  async remove(instance: number): Promise<void> {
    this.#serving = this.#serving.filter((other) => other !== instance)
    const isIdle = () => ![...this.#unanswered.values()].includes(instance)
    await waitFor(`instance ${instance} has answered its requests`, isIdle)
  }

  add(instance: number): void {
    this.#serving.push(instance)
  }

  async waitForJobs(): Promise<void> {
    const areDone = async () => (await this.#group.ask(0, 'countUnfinishedJobs')) === 0
    await waitFor('all jobs are done', areDone)
  }
}

/** Returns the 99th percentile of the latencies, or 0 if there are none. */
export function p99Of(outcomes: readonly Pick<Outcome, 'latencyMs'>[]): number {
  const sorted = outcomes.map(({ latencyMs }) => latencyMs).sort((a, b) => a - b)
  return sorted[Math.ceil(0.99 * sorted.length) - 1] ?? 0
}
