/**
 * The queue of future events, a binary heap ordered by time and then by insertion. Events cannot be
 * removed; an action does nothing if it no longer matters.
 */

interface TimedEvent {
  readonly time: number
  /** The insertion number. It orders events of equal time, so that a run is reproducible. */
  readonly order: number
  readonly action: () => void
}

export class EventQueue {
  readonly #heap: TimedEvent[] = []
  #pushCount = 0

  get size(): number {
    return this.#heap.length
  }

  /** The time of the next event; Infinity if there is none. */
  get nextTime(): number {
    return this.#heap[0]?.time ?? Number.POSITIVE_INFINITY
  }

  push(time: number, action: () => void): void {
    const heap = this.#heap
    const event = { time, order: this.#pushCount++, action }
    let at = heap.length
    while (at > 0 && isBefore(event, heap[(at - 1) >>> 1])) {
      const parent = (at - 1) >>> 1
      heap[at] = heap[parent] as TimedEvent
      at = parent
    }
    heap[at] = event
  }

  /** Removes and returns the next event. */
  pop(): TimedEvent | undefined {
    const heap = this.#heap
    const first = heap[0]
    const last = heap.pop()
    if (last === undefined || last === first) return first
    // The last event moves down from the root to where it belongs.
    let at = 0
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (isBefore(heap[child + 1], heap[child])) child += 1
      if (!isBefore(heap[child], last)) break
      heap[at] = heap[child] as TimedEvent
      at = child
    }
    heap[at] = last
    return first
  }
}

function isBefore(a: TimedEvent | undefined, b: TimedEvent | undefined): boolean {
  if (a === undefined || b === undefined) return false
  return a.time === b.time ? a.order < b.order : a.time < b.time
}
