/** The entries that stay in memory while a log is replayed: its tail, and its configurations. */
import { type Entry, entry, estimateEntryMemory, type LogIndex } from '../raft/index.ts'

export class ReplayedEntries {
  /** The newest entries, without a gap. Their commands are parts of the segments that were read. */
  readonly tail: Entry[] = []
  readonly configurations: Entry[] = []
  readonly #tailBytes: number

  constructor(tailBytes: number) {
    this.#tailBytes = tailBytes
  }

  append(added: Entry): void {
    this.tail.push(added)
    if (added.kind !== 'configuration') return
    // A copy, so that the segment need not stay in memory.
    const { index, term, kind, command } = added
    this.configurations.push(entry(index, term, kind, new Uint8Array(command)))
  }

  /** Removes the entries from `from` on. */
  truncate(from: LogIndex): void {
    for (const entries of [this.tail, this.configurations]) {
      entries.length = entries.findLastIndex(({ index }) => index < from) + 1
    }
  }

  /** Drops the oldest entries of the tail until it fits. The last entry always stays. */
  shorten(): void {
    if (this.#tailBytes === Number.POSITIVE_INFINITY) return
    let bytes = 0
    const lastDropped = this.tail.findLastIndex(({ command }) => {
      bytes += estimateEntryMemory(1, command.length)
      return bytes > this.#tailBytes
    })
    this.tail.splice(0, Math.min(lastDropped + 1, this.tail.length - 1))
  }
}
