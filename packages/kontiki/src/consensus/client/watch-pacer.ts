/**
 * Sends a burst of watch requests no faster than the server reads them. After a lost connection, a
 * client sends all its watches again. Its locks and jobs use the same connection, and must not wait
 * behind them. A server does not answer a waiting watch, so a probe follows each batch of them.
 */
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { type ClientOperation, OperationList } from './operation.ts'
import type { ServerLink } from './server-link.ts'
import { Alarm, type TimerWheel } from './timer-wheel.ts'

/** A server reads all unconfirmed batches in a few tens of milliseconds. */
const batchSize = 256
const unconfirmedBatchesMax = 4

/** A batch counts as read after this time, because its probe may be lost. */
const confirmationTimeoutMs: Milliseconds = 1000

/** How often the batches are checked while watches wait. */
const checkIntervalMs: Milliseconds = 8

interface Batch {
  /** The server of the batch's last watch; null if no server was available. */
  readonly link: ServerLink | null
  /** The request id of the probe; null as long as the batch waits for its connection. */
  probeId: number | null
  readonly expiresAt: Milliseconds
}

interface WatchPacerParts {
  readonly clock: Clock
  readonly wheel: TimerWheel
  /** Passes a watch to a server, and returns that server; null if none is available. */
  readonly route: (watch: ClientOperation) => ServerLink | null
  /** Sends a request that the server answers at once, and returns its id. */
  readonly probe: (link: ServerLink) => number
}

export class WatchPacer {
  /** First attempts and repeated ones take turns, so a new wait is not behind a whole move. */
  readonly firstAttempts: OperationList = new OperationList()
  readonly repeats: OperationList = new OperationList()
  readonly #parts: WatchPacerParts
  readonly #alarm = new Alarm(() => this.#release())
  #unconfirmed: Batch[] = []
  /** The number of watches since the last complete batch. */
  #count = 0

  constructor(parts: WatchPacerParts) {
    this.#parts = parts
  }

  add(watch: ClientOperation): void {
    const list = watch.attempts === 0 ? this.firstAttempts : this.repeats
    list.add(watch)
    if (!this.#alarm.isSet) this.#release()
  }

  /** Called for each response, which may be that of a probe. */
  answered(requestId: number): void {
    if (this.#unconfirmed.length === 0) return
    this.#unconfirmed = this.#unconfirmed.filter(({ probeId }) => probeId !== requestId)
  }

  get #next(): ClientOperation | null {
    const { firstAttempts, repeats } = this
    if (this.#count % 2 === 0) return firstAttempts.first ?? repeats.first
    return repeats.first ?? firstAttempts.first
  }

  #release(): void {
    const { clock, wheel, route } = this.#parts
    if (this.#unconfirmed.length > 0) this.#checkBatches()
    for (let next = this.#next; next !== null; next = this.#next) {
      if (this.#unconfirmed.length >= unconfirmedBatchesMax) {
        wheel.set(this.#alarm, clock.now() + checkIntervalMs)
        return
      }
      next.list?.remove(next)
      const link = route(next)
      this.#count += 1
      if (this.#count === batchSize) this.#endBatch(link)
    }
  }

  #endBatch(link: ServerLink | null): void {
    const waitMs = link === null ? checkIntervalMs : confirmationTimeoutMs
    const batch: Batch = { link, probeId: null, expiresAt: this.#parts.clock.now() + waitMs }
    this.#count = 0
    this.#unconfirmed.push(batch)
    this.#probeIfSent(batch)
  }

  #checkBatches(): void {
    const now = this.#parts.clock.now()
    this.#unconfirmed = this.#unconfirmed.filter(({ link, expiresAt }) => {
      const isConnectionLost = link?.isUnused === true
      return now < expiresAt && !isConnectionLost
    })
    for (const batch of this.#unconfirmed) this.#probeIfSent(batch)
  }

  #probeIfSent(batch: Batch): void {
    const { link, probeId } = batch
    if (probeId !== null || link === null || !link.isOpen || link.waiting.size > 0) return
    batch.probeId = this.#parts.probe(link)
  }
}
