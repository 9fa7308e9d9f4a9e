/**
 * The limited bandwidth with which one host sends. Frames leave in packets. Each queue sends one
 * packet in turn, and small frames share a packet. So the queues share the bandwidth evenly, as TCP
 * connections do.
 */
import type { Simulation } from '../time/simulation.ts'

export interface Bandwidth {
  readonly bytesPerMs: number
  /**
   * Whether all connections to the same host have one queue, as behind a router with a very large
   * buffer. Otherwise each connection has its own.
   */
  readonly hasSharedQueues: boolean
}

/** A frame that waits for the uplink. */
interface QueuedFrame {
  bytesLeft: number
  /** Called after each packet except the last. Returns false to discard the rest of the frame. */
  advanced(): boolean
  /** Called when the whole frame has left. */
  left(): void
}

const packetBytes = 1500

export class Uplink {
  /** `hasSharedQueues` must not change while frames wait, or they could be reordered. */
  bandwidth: Bandwidth
  readonly #world: Simulation
  /** The queues that have frames, in the order of their next turns. */
  readonly #queues = new Map<object, QueuedFrame[]>()

  constructor(world: Simulation, bandwidth: Bandwidth) {
    this.#world = world
    this.bandwidth = bandwidth
  }

  get isBusy(): boolean {
    return this.#queues.size > 0
  }

  /** Queues a frame of `connection`. `path` identifies the route to the receiving host. */
  send(connection: object, path: object, departure: QueuedFrame): void {
    const key = this.bandwidth.hasSharedQueues ? path : connection
    const wasBusy = this.isBusy
    const queue = this.#queues.get(key)
    if (queue === undefined) this.#queues.set(key, [departure])
    else queue.push(departure)
    if (!wasBusy) this.#sendPacket()
  }

  #sendPacket(): void {
    const [first] = this.#queues
    if (first === undefined) return
    const [key, queue] = first
    const shares: number[] = []
    let bytes = 0
    for (const { bytesLeft } of queue) {
      if (bytes === packetBytes) break
      const share = Math.min(packetBytes - bytes, bytesLeft)
      shares.push(share)
      bytes += share
    }
    this.#world.later(bytes / this.bandwidth.bytesPerMs, () => {
      for (const share of shares) {
        const departure = queue[0] as QueuedFrame
        departure.bytesLeft -= share
        if (departure.bytesLeft === 0) departure.left()
        if (departure.bytesLeft === 0 || !departure.advanced()) queue.shift()
      }
      this.#queues.delete(key)
      if (queue.length > 0) this.#queues.set(key, queue)
      this.#sendPacket()
    })
  }
}
