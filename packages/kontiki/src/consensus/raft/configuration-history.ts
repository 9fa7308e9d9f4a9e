/**
 * The configurations in the log. A server uses the newest one, committed or not (§4.1). If its
 * entry is truncated, the server returns to the one before.
 */

import { assert } from '../../base/assert.ts'
import { type Configuration, emptyConfiguration, isMember, isNamedIn } from './configuration.ts'
import { decodeConfiguration } from './configuration-codec.ts'
import type { Entry, LogIndex, ServerId } from './types.ts'

interface HistoryItem {
  /** The index of the configuration's log entry. For the base: the snapshot's last index, or 0. */
  readonly index: LogIndex
  readonly configuration: Configuration
}

/**
 * The configurations in the log, by index. The oldest is the base: the configuration of the
 * snapshot, or the one with which the server was started.
 */
export class ConfigurationHistory {
  /** In ascending order, and never empty. */
  #items: HistoryItem[]

  constructor(base: Configuration, baseIndex: LogIndex = 0) {
    this.#items = [{ index: baseIndex, configuration: base }]
  }

  /** The configuration in use. */
  get newest(): Configuration {
    return this.#last.configuration
  }

  /** The log index of the newest configuration; the log's base index if no entry contains one. */
  get newestIndex(): LogIndex {
    return this.#last.index
  }

  /** All configurations that are still available, oldest first. */
  get all(): readonly Configuration[] {
    return this.#items.map((one) => one.configuration)
  }

  /** The configuration before the newest; null if it is no longer available. */
  get previous(): Configuration | null {
    return this.#items.at(-2)?.configuration ?? null
  }

  /**
   * Whether `id` is a member of the newest configuration, or is a member with this incarnation of
   * the previous one. The previous configuration counts because it applies again if the newest is
   * never committed, and because removed servers must learn of their removal.
   */
  involves(id: ServerId, incarnation: number): boolean {
    const { newest, previous } = this
    return isMember(newest, id) || (previous !== null && isNamedIn(previous, id, incarnation))
  }

  /**
   * Returns the index of the newest configuration that is certainly committed. A leader appends a
   * configuration only after committing the one before it, so only the newest in a log may be
   * uncommitted. `commitIndex` may lag behind, as it does after a start.
   */
  committedIndex(commitIndex: LogIndex): LogIndex {
    if (this.newestIndex <= commitIndex) return this.newestIndex
    return this.#items.at(-2)?.index ?? 0
  }

  /** Returns the configuration as of the entry at `index`, as a snapshot must contain it. */
  asOf(index: LogIndex): Configuration {
    const item = this.#items.findLast((one) => one.index <= index)
    assert(item !== undefined, 'no snapshot ends before the current one')
    return item.configuration
  }

  /** Adds the configuration of an entry that was appended to the log. */
  appended(entry: Entry): void {
    assert(entry.index > this.newestIndex, 'the log grows at its end')
    const configuration = decodeConfiguration(entry.command)
    assert(configuration !== null, 'an accepted configuration can be decoded')
    this.#items.push({ index: entry.index, configuration })
  }

  /** Removes the configurations from `from` on. Returns whether the newest one has changed. */
  truncated(from: LogIndex): boolean {
    const before = this.#items.length
    while (this.#items.length > 1 && this.newestIndex >= from) this.#items.pop()
    return this.#items.length !== before
  }

  /** Makes the configuration as of `index` the base. The entries through `index` were dropped. */
  discardedPrefix(index: LogIndex): void {
    const base = this.asOf(index)
    const later = this.#items.filter((one) => one.index > index)
    const baseIndex = Math.max(index, this.#items[0]?.index ?? 0)
    this.#items = [{ index: baseIndex, configuration: base }, ...later]
  }

  /** Replaces the history by the configuration of a snapshot that has replaced the whole log. */
  installed(index: LogIndex, configuration: Configuration): void {
    this.#items = [{ index, configuration }]
  }

  get #last(): HistoryItem {
    return this.#items.at(-1) as HistoryItem
  }
}

/** Creates the history of a log that was read from disk. */
export function configurationHistoryOf(
  base: Configuration | null,
  baseIndex: LogIndex,
  entries: readonly Entry[],
): ConfigurationHistory {
  const history = new ConfigurationHistory(base ?? emptyConfiguration, baseIndex)
  for (const entry of entries) if (entry.kind === 'configuration') history.appended(entry)
  return history
}

/** Whether the entry is of kind `configuration`, but cannot be decoded as one. */
export function isUnreadable(entry: Entry): boolean {
  return entry.kind === 'configuration' && decodeConfiguration(entry.command) === null
}
