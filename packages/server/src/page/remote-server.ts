/** A server of the animation that runs in another process. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ObservingClient } from 'kontiki/internal/api/open-client/index.js'
import type { Observation } from 'kontiki/internal/consensus/replica/index.js'
import type { ShownServer } from './server.ts'

/** The interval at which a server is polled. */
const pollEveryMs = 100

/** How long reports are buffered, so that those of all servers can be sorted by time. */
export const reorderWindowMs = 300

/** A server whose activity is polled over the network. */
export class RemoteServer implements ShownServer {
  readonly id: string
  readonly name: string
  isRunning = true
  readonly #client: ObservingClient
  /** Returns the server's current address, which changes if the server is moved. */
  readonly #address: () => string
  #observer: ((observation: Observation) => void) | null = null
  #isPolling = false
  /** The sequence number of the last received observation; 0 requests the whole state. */
  #lastObservation = 0
  /** The offset of the server's clock. The precision is the measurement's round-trip time. */
  #clockOffset = { aheadMs: 0, precisionMs: Number.POSITIVE_INFINITY }

  constructor(client: ObservingClient, id: string, address: () => string) {
    this.#client = client
    this.id = id
    this.name = id
    this.#address = address
  }

  /** Returns null, because the disk of another host cannot be read. */
  disk(): null {
    return null
  }

  observe(observer: ((observation: Observation) => void) | null): void {
    this.#observer = observer
    this.#lastObservation = 0
    if (!this.#isPolling) void this.#poll()
  }

  async #poll(): Promise<void> {
    this.#isPolling = true
    while (this.#observer !== null) {
      const after = this.#lastObservation
      const sentAt = performance.timeOrigin + performance.now()
      try {
        const answer = await this.#client.observe(this.#address(), after)
        this.#updateClockOffset(answer.now, sentAt)
        this.isRunning = true
        if (this.#lastObservation === after) this.#lastObservation = answer.last
        for (const text of answer.observations) this.#report(JSON.parse(text) as Observation)
      } catch {
        this.isRunning = false
        this.#lastObservation = 0
      }
      await sleep(pollEveryMs)
    }
    this.#isPolling = false
  }

  #updateClockOffset(time: number, sentAt: number): void {
    const tookMs = performance.timeOrigin + performance.now() - sentAt
    if (tookMs > this.#clockOffset.precisionMs) return
    this.#clockOffset = { aheadMs: time - sentAt - tookMs / 2, precisionMs: tookMs }
  }

  /** Passes an observation on. If the clocks differ measurably, corrects its time first. */
  #report(observation: Observation): void {
    const { aheadMs, precisionMs } = this.#clockOffset
    const shift = Math.abs(aheadMs) > precisionMs ? aheadMs : 0
    this.#observer?.({ ...observation, at: observation.at - shift })
  }
}
