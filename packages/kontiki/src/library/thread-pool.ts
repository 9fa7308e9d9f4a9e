/**
 * Warns if writes to the log wait for libuv's thread pool, and not for the disk. While a write is
 * slow, a probe job that needs no disk is sent through the same pool.
 */
import { randomFill } from 'node:crypto'

/** The polling interval. A write or the probe job is slow if it spans two polls. */
const pollEveryMs = 50

/** The probe job must be pending for this many polls, because a busy host delays threads too. */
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

  /** The timer runs only while there are writes, so that it does not wake an idle server. */
  writeBegan(): void {
    this.#writePolls = 0
    // `setImmediate` lets finished writes report first after a pause of the event loop.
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
