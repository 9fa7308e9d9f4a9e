/** The messages of the benchmark `subscribers`, and the record of which ones have arrived. */

export interface Note {
  readonly number: number
  readonly sentMs: number
  readonly text: string
}

/** A subscriber of this channel has received the note with this number. */
export interface Receipt {
  readonly channel: number
  readonly number: number
  readonly delayMs: number
}

export function channelName(channel: number): string {
  return `users/${channel}`
}

/** Reads the monotonic clock that all processes of a host share. */
export function hostNowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

/** Each message must arrive once, in the order of its channel. */
export class Deliveries {
  /** The numbers of the messages that are on their way, by channel. */
  readonly #awaited = new Map<number, number[]>()
  /** The messages whose `publish` has failed. They may arrive, but need not. */
  readonly #excused = new Set<number>()
  #skipped = 0
  #unexpected = 0

  /** The messages that a later one has overtaken, or that have not arrived yet. */
  get missed(): number {
    return [...this.#awaited.values()].reduce((sum, { length }) => sum + length, this.#skipped)
  }

  /** The messages that have arrived twice, out of order, or on another channel. */
  get unexpected(): number {
    return this.#unexpected
  }

  get areComplete(): boolean {
    return this.#awaited.size === 0
  }

  isAwaited(channel: number): boolean {
    return this.#awaited.has(channel)
  }

  expect(channel: number, number: number): void {
    this.#awaited.set(channel, [...(this.#awaited.get(channel) ?? []), number])
  }

  excuse(channel: number, number: number): void {
    const others = this.#awaited.get(channel)?.filter((other) => other !== number) ?? []
    if (others.length === 0) this.#awaited.delete(channel)
    else this.#awaited.set(channel, others)
    this.#excused.add(number)
  }

  receive({ channel, number }: Pick<Receipt, 'channel' | 'number'>): void {
    if (this.#excused.delete(number)) return
    const awaited = this.#awaited.get(channel) ?? []
    const position = awaited.indexOf(number)
    if (position < 0) {
      this.#unexpected++
      return
    }
    this.#skipped += position
    awaited.splice(0, position + 1)
    if (awaited.length === 0) this.#awaited.delete(channel)
  }
}
