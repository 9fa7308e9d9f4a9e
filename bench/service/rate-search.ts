/** Finds the highest rate that a system sustains, in few steps. */

/** The search tries rates on a scale, whose neighbouring levels differ by this factor. */
const levelFactor = 1.05

const strideMax = 8

/** The search gives up below this level, which is a twentieth of the first rate. */
const levelMin = -60

/**
 * Takes growing strides until one rate has passed and a higher one has failed, and then bisects.
 * It ends when two steps have failed just above the highest pass. So a failure by chance costs one
 * level at most: otherwise the search repeats that rate, and climbs on.
 */
export class RateSearch {
  readonly #firstRate: number
  readonly #failedLevels: number[] = []
  #passedLevel = -Infinity
  #level: number | null = 0
  #stride: number

  /** The first stride is short if `firstRate` is the result of an earlier search. */
  constructor(firstRate: number, { isNear }: { isNear: boolean }) {
    this.#firstRate = firstRate
    this.#stride = isNear ? 1 : strideMax / 2
  }

  /** The highest rate that has passed, or 0. */
  get highest(): number {
    return this.#rateAt(this.#passedLevel)
  }

  get isOver(): boolean {
    return this.#level === null
  }

  /** Tries the next rate, unless the search is over. */
  async step(passes: (rate: number) => Promise<boolean>): Promise<void> {
    if (this.#level === null) return
    if (await passes(this.#rateAt(this.#level))) this.#passedLevel = this.#level
    else this.#failedLevels.push(this.#level)
    this.#level = this.#nextLevel()
  }

  #nextLevel(): number | null {
    const passed = this.#passedLevel
    const [failed, nextFailed = Infinity] = this.#failedLevels
      .filter((level) => level > passed)
      .sort((a, b) => a - b)
    if (failed === undefined) return passed + this.#takeStride()
    if (passed === -Infinity) return failed <= levelMin ? null : failed - this.#takeStride()
    this.#stride = 1
    if (failed > passed + 1) return Math.ceil((passed + failed) / 2)
    return nextFailed <= passed + 2 ? null : failed
  }

  #takeStride(): number {
    const stride = this.#stride
    this.#stride = Math.min(strideMax, 2 * stride)
    return stride
  }

  #rateAt(level: number): number {
    return this.#firstRate * levelFactor ** level
  }
}
