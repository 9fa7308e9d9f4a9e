/**
 * The keys of a result, as references to their records. A selection holds the blocks themselves,
 * whose keys and values never change. So it stays valid after compactions and restored snapshots,
 * copies no value, and takes about 16 bytes for each key.
 */
import { noBytes } from '../../base/bytes.ts'
import { LongArray } from '../../base/long-array.ts'
import { type Pace, type Steps, sorted } from '../../base/steps.ts'
import { type Address, type Block, placeOf, type Records } from './records.ts'
import type { KeyValue, List, SortTarget } from './requests.ts'

export class Selection implements List<KeyValue> {
  readonly #blocks = new LongArray<Block>()
  readonly #offsetsInBlocks = new LongArray<number>()
  readonly #keysOnly: boolean
  #bytes = 0

  constructor(keysOnly: boolean = false) {
    this.#keysOnly = keysOnly
  }

  get length(): number {
    return this.#offsetsInBlocks.length
  }

  /** The total length of the keys and values. */
  get bytes(): number {
    return this.#bytes
  }

  add(records: Records, address: Address): void {
    this.#add(records.blockOf(address), placeOf(address))
  }

  removeLast(): void {
    this.#bytes -= this.#bytesAt(this.#blocks.pop(), this.#offsetsInBlocks.pop())
  }

  at(index: number): KeyValue | undefined {
    const at = index < 0 ? index + this.length : index
    if (at < 0 || at >= this.length) return undefined
    const entry = this.#blocks.get(at).entryAt(this.#offsetsInBlocks.get(at))
    return this.#keysOnly ? { ...entry, value: noBytes } : entry
  }

  *[Symbol.iterator](): Generator<KeyValue> {
    for (let at = 0; at < this.length; at++) yield this.at(at) as KeyValue
  }

  /**
   * Returns the first `wanted` keys in another order. The selection must be sorted by key, and the
   * sort is stable.
   */
  *sortedBy(target: SortTarget, descending: boolean, wanted: number, pace: Pace): Steps<Selection> {
    const [blocks, places] = [this.#blocks, this.#offsetsInBlocks]
    let order: number[] = []
    const numbers = new Float64Array(target === 'key' || target === 'value' ? 0 : this.length)
    for (let at = 0; at < this.length; at++) {
      order.push(target === 'key' && descending ? this.length - 1 - at : at)
      if (target !== 'key' && target !== 'value') {
        numbers[at] = blocks.get(at).numberAt(places.get(at), target)
      }
      if (pace.spend(1)) yield
    }
    const byNumber = (a: number, b: number) => (numbers[a] as number) - (numbers[b] as number)
    const byValue = (a: number, b: number): number => {
      const [one, other] = [blocks.get(a), blocks.get(b)]
      return one.compareValue(places.get(a), other, places.get(b), pace)
    }
    const compare = target === 'value' ? byValue : byNumber
    if (target !== 'key') {
      order = yield* sorted(order, descending ? (a, b) => compare(b, a) : compare, pace)
    }
    const first = new Selection(this.#keysOnly)
    for (let rank = 0; rank < Math.min(order.length, wanted); rank++) {
      const at = order[rank] as number
      first.#add(blocks.get(at), places.get(at))
      if (pace.spend(1)) yield
    }
    return first
  }

  #add(block: Block, place: number): void {
    this.#blocks.push(block)
    this.#offsetsInBlocks.push(place)
    this.#bytes += this.#bytesAt(block, place)
  }

  #bytesAt(block: Block, place: number): number {
    return block.keyLengthAt(place) + (this.#keysOnly ? 0 : block.valueLengthAt(place))
  }
}
