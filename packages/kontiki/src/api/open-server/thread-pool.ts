/**
 * Warns if log writes are slow because libuv's thread pool is full, and not because of the disk. To
 * tell the two apart, it sends a probe job without disk I/O through the pool during a slow write.
 */
import { randomFill } from 'node:crypto'

/** The polling interval. A write or the probe job is slow if it spans two polls. */
const pollEveryMs = 50

/** The polls after which the probe job counts as late. A busy host alone can delay it briefly. */
const latePollsMin = 2

const warningIntervalMs = 60_000

export class ThreadPoolWatch {
  readonly #warn: (text: string) => void
  readonly #submitProbe: (done: () => void) => void
  #timer: NodeJS.Timeout | undefined
  /** The number of polls since the write in progress began; null if there is none. */
  #writePolls: number | null = null
  /** The number of polls since the probe job was submitted; null if none is pending. */
  #probePolls: number | null = null
  #nextWarningAt = 0

  /** `submit` starts the probe job. */
  constructor(
    warn: (text: string) => void,
    submit: (done: () => void) => void = (done) => randomFill(new Uint8Array(1), done),
  ) {
    this.#warn = warn
    this.#submitProbe = submit
  }

  /** Starts timing a write. The timer runs only during writes, so it never wakes an idle server. */
  writeBegan(): void {
    this.#writePolls = 0
    // Poll in `setImmediate`, so that writes that ended during an event loop pause report first.
    this.#timer ??= setInterval(() => setImmediate(() => this.#poll()), pollEveryMs).unref()
  }

  writeEnded(): void {
    this.#writePolls = null
  }

  #poll(): void {
    if (this.#writePolls === null && this.#probePolls === null) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    if (this.#writePolls !== null) this.#writePolls += 1
    if (this.#probePolls !== null) this.#probePolls += 1
    if ((this.#writePolls ?? 0) < 2 || performance.now() < this.#nextWarningAt) return
    if (this.#probePolls === null) {
      this.#probePolls = 0
      this.#submitProbe(() => {
        this.#probePolls = null
      })
    } else if (this.#probePolls >= latePollsMin) {
      this.#nextWarningAt = performance.now() + warningIntervalMs
      const { UV_THREADPOOL_SIZE: size = '4' } = process.env
      this.#warn(
        `writes to the log wait because all ${Number.parseInt(size, 10) || 1} threads of Node's ` +
          'thread pool are busy, for example with crypto, zlib or files: start the process ' +
          'with a larger UV_THREADPOOL_SIZE, or run fewer of these calls at a time',
      )
    }
  }
}
