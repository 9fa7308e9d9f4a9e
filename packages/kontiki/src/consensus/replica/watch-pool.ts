/** Counts waiting watches, and decides whether another one fits. */
import { assert } from '../../base/assert.ts'
import type { ServiceOptions } from './client-service.ts'

/**
 * A watch that has already begun may exceed the limit by this factor. Its request ends with each
 * answer, and must find room again, also on another server when its own has failed.
 */
const reserveFactor = 2

/** Only the bytes of a query beyond this size count, so that usual keys reach `watchesMax`. */
const uncountedQueryBytes = 1024

type WatchLimits = Pick<ServiceOptions, 'watchesMax' | 'queriesBytesMax'>

export class WatchPool {
  readonly #limits: WatchLimits
  #count = 0
  #bytes = 0

  constructor(limits: WatchLimits) {
    this.#limits = limits
  }

  get count(): number {
    return this.#count
  }

  hasRoom(queryBytes: number, mayUseReserve: boolean): boolean {
    const factor = mayUseReserve ? reserveFactor : 1
    const { watchesMax, queriesBytesMax } = this.#limits
    if (this.#count >= factor * watchesMax) return false
    const bytes = countedBytes(queryBytes)
    return bytes === 0 || this.#bytes + bytes <= factor * queriesBytesMax
  }

  add(queryBytes: number): void {
    this.#count += 1
    this.#bytes += countedBytes(queryBytes)
  }

  remove(queryBytes: number): void {
    this.#count -= 1
    this.#bytes -= countedBytes(queryBytes)
    assert(this.#count >= 0 && this.#bytes >= 0, 'a watch is removed only after it was added')
  }
}

function countedBytes(queryBytes: number): number {
  return Math.max(0, queryBytes - uncountedQueryBytes)
}
