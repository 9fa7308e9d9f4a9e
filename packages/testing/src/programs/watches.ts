/** Checks what `watch` and `observe` report about the keys with one prefix. */
import type { StoreChange } from 'kontiki/internal/store/keys/index.js'
import type { RecordedChange } from './history.ts'
import type { Stage } from './stage.ts'

export const dataPrefix = 'data/'

/** Checks that a watch reports each change once and in order, and none from before its start. */
export class WatchCheck {
  readonly #stage: Stage
  readonly #host: string
  /** The range of positions in the history at which the next reported change may be. */
  #nextPositionMin: number
  #nextPositionMax = Infinity
  #lastReported: RecordedChange | null = null
  /** The oldest revision that the watch still needs. Only a compaction beyond it may end it. */
  #neededRevision: number

  /** Without `fromRevision`, the watch must not report the first `acknowledged` changes. */
  constructor(stage: Stage, host: string, acknowledged: number, fromRevision?: number) {
    const { changes } = stage.history
    this.#stage = stage
    this.#host = host
    this.#nextPositionMin = acknowledged
    if (fromRevision !== undefined) {
      this.#nextPositionMin = changes.findLastIndex(({ revision }) => revision < fromRevision) + 1
      this.#nextPositionMax = this.#nextPositionMin
    }
    this.#neededRevision = fromRevision ?? changes[acknowledged - 1]?.revision ?? 0
  }

  /** Notes that `ready` has resolved. The watch must report all later changes. */
  markReady(): void {
    this.#nextPositionMax = Math.min(this.#nextPositionMax, this.#stage.history.changes.length)
  }

  /** The next change that must be reported; undefined if the watch is up to date. */
  get nextExpected(): RecordedChange | undefined {
    return this.#stage.history.changes.slice(this.#nextPositionMax).find(isWatched)
  }

  /** Whether the watch has reported only some changes of a revision. */
  get isInsideRevision(): boolean {
    return (
      this.#lastReported !== null && this.nextExpected?.revision === this.#lastReported.revision
    )
  }

  reported(change: StoreChange<unknown>): void {
    const { changes } = this.#stage.history
    const { revision } = change
    const key = change.kind === 'put' ? change.entry.key : change.key
    const value = change.kind === 'put' ? JSON.stringify(change.entry.value) : null
    const at = changes.findLastIndex((one) => {
      return one.revision === revision && one.key === key && one.value === value
    })
    const problem = this.#problemOf(at)
    this.#check(problem !== null && `reports ${key} of revision ${revision}, ${problem}`)
    this.#lastReported = changes[at] ?? null
    this.#nextPositionMin = at + 1
    this.#nextPositionMax = at + 1
    this.#neededRevision = revision
  }

  /** Notes that the watch has thrown `compacted`. */
  compacted(): void {
    this.#stage.marks.hit('watch of a program ended by a compaction')
    const exists = this.#stage.history.compactRevision <= this.#neededRevision
    this.#check(exists && `ends with compacted, but revision ${this.#neededRevision} exists`)
  }

  #problemOf(at: number): string | null {
    const { changes } = this.#stage.history
    if (at < 0) return 'which the store has not changed like that'
    if (at < this.#nextPositionMin) {
      return this.#lastReported === null
        ? 'which is from before its beginning'
        : 'again or out of order'
    }
    if (this.#lastReported !== null && this.#lastReported.generation !== changes[at]?.generation) {
      return 'without an error for the data that was replaced'
    }
    const missed = changes.slice(this.#nextPositionMax, at).find(isWatched)
    return missed === undefined ? null : `but not ${missed.key} of revision ${missed.revision}`
  }

  #check(problem: string | false): void {
    this.#stage.check('watches miss nothing', problem && `a watch of ${this.#host} ${problem}`)
  }
}

function isWatched({ key }: RecordedChange): boolean {
  return key.startsWith(dataPrefix)
}

/** Formats the keys and revisions of entries, so that two states can be compared as strings. */
export function stateText(entries: readonly { key: string; modRevision: number }[]): string {
  const texts = entries.map(({ key, modRevision }) => `${key}@${modRevision}`)
  return `[${texts.sort().join(' ')}]`
}
