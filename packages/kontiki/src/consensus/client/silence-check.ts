/**
 * Decides when to give up a connection on which the server is silent. A paused server still answers
 * there later, so closing it would discard those answers. But the connection itself may be broken,
 * which is the case if the server answers on a second connection only.
 */
import { requestOf } from '../wire/index.ts'
import type { Channel } from './channel.ts'
import type { LinkParts } from './server-link.ts'
import { Alarm } from './timer-wheel.ts'

/** The number of second connections that are tried, each for `connectTimeoutMs`. */
const triesMax = 5

const statusRequest = requestOf('status', 1, { isBrief: true })

export class SilenceCheck {
  readonly #parts: LinkParts
  readonly #address: string
  readonly #alarm: Alarm
  #channel: Channel | null = null
  #triesLeft = triesMax

  constructor(parts: LinkParts, address: string, giveUp: () => void) {
    this.#parts = parts
    this.#address = address
    this.#alarm = new Alarm(() => (this.#triesLeft > 0 ? this.#connect() : giveUp()))
    this.#connect()
  }

  stop(): void {
    this.#parts.wheel.unset(this.#alarm)
    this.#channel?.close()
    this.#channel = null
  }

  #connect(): void {
    const { openChannel, wheel, clock, options } = this.#parts
    this.stop()
    this.#triesLeft -= 1
    wheel.set(this.#alarm, clock.now() + options.connectTimeoutMs)
    const channel: Channel = openChannel(this.#address, {
      opened: () => this.#channel === channel && channel.send(statusRequest),
      message: () => this.#channel === channel && this.#onAnswer(),
      nonsense: () => this.#channel === channel && this.#onAnswer(),
      // A handshake with a paused server can time out, so a failure shows nothing.
      closed: () => {},
    })
    this.#channel = channel
  }

  /** A server that resumes answers on both connections, in any order. So this waits a moment. */
  #onAnswer(): void {
    const { wheel, clock, options } = this.#parts
    this.stop()
    this.#triesLeft = 0
    wheel.set(this.#alarm, clock.now() + options.attemptTimeoutMs / 4)
  }
}
