/**
 * Checks the guarantees of a watch: it reports every change of its keys once, in the order of the
 * revisions, and all changes of a revision together. It continues after any revision without a gap.
 * After a progress message for a revision, it reports only later revisions.
 */
import { bytesEqual, compareBytes } from 'kontiki/internal/base/bytes.js'
import type { Change, KeyValue, WatchRequest } from 'kontiki/internal/store/machine/index.js'
import { emptyStore, isInRange, requestText, type StoreState } from './store-model.ts'

/** The store after each revision. */
export class StoreHistory {
  readonly #states: StoreState[] = []

  /** Starts the history with `last` and all states before it. */
  constructor(last: StoreState = emptyStore) {
    for (let at: StoreState | null = last; at !== null; at = at.before) this.#states.push(at)
    this.#states.reverse()
  }

  get #firstRevision(): number {
    return (this.#states[0] as StoreState).revision
  }

  get last(): StoreState {
    return this.#states.at(-1) as StoreState
  }

  /** The changes of each revision after the first. */
  get revisions(): readonly (readonly KeyValue[])[] {
    return this.#states.slice(1).map(({ changes }) => changes)
  }

  /** Appends a state and its missing predecessors. It replaces a state with the same revision. */
  add(state: StoreState): void {
    if (state.before !== null && state.before.revision > this.last.revision) this.add(state.before)
    this.#states[state.revision - this.#firstRevision] = state
  }

  /** Adds the next revision, which has these changes. */
  addChanges(changes: readonly KeyValue[]): void {
    const before = this.last
    const isChanged = ({ key }: KeyValue): boolean =>
      changes.some((one) => bytesEqual(one.key, key))
    const puts = changes.filter(({ createRevision }) => createRevision > 0)
    const entries = [...before.entries.filter((entry) => !isChanged(entry)), ...puts]
    entries.sort((a, b) => compareBytes(a.key, b.key))
    this.add({ ...before, revision: before.revision + 1, entries, changes, before })
  }

  /** Returns the state of the store at a revision; undefined if the history lacks that revision. */
  at(revision: number): StoreState | undefined {
    return this.#states[revision - this.#firstRevision]
  }
}

/** Checks the events of a watch, also after the watch has resumed on another server. */
export class WatchCheck {
  readonly #request: WatchRequest
  readonly #history: StoreHistory
  /** The first revision that has not been reported. A resumed watch must begin here. */
  nextRevision: number

  constructor(request: WatchRequest, history: StoreHistory, fromRevision: number) {
    this.#request = request
    this.#history = history
    this.nextRevision = fromRevision
  }

  /**
   * Checks the changes of a revision. Returns what is wrong, or null. The previous values of
   * changes up to `compactRevision` may be missing.
   */
  reported(
    revision: number,
    changes: readonly Change[],
    compactRevision: number = -1,
  ): string | null {
    if (revision < this.nextRevision) {
      return `it reports revision ${revision} after everything before ${this.nextRevision}`
    }
    const problem = this.progressed(revision - 1)
    if (problem !== null) return problem
    this.nextRevision = revision + 1
    const expected = this.#expectedChangesAt(revision)
    const isRight =
      expected.length === changes.length &&
      expected.every((change, at) => {
        return isSameChange(change, changes[at] as Change, revision <= compactRevision)
      })
    if (isRight) return null
    return `it reports ${textOf(changes)} as revision ${revision}, which is ${textOf(expected)}`
  }

  /** Checks the changes of several complete revisions, as a client receives them. */
  received(entries: readonly KeyValue[]): string | null {
    for (const [revision, own] of byRevision(entries)) {
      const changes = own.map((entry) => ({ kind: changeKindOf(entry), entry, previous: null }))
      const problem = this.reported(revision, changes)
      if (problem !== null) return problem
    }
    return null
  }

  /** Checks a progress message, which claims that all changes up to `revision` were reported. */
  progressed(revision: number): string | null {
    for (let next = this.nextRevision; next <= revision; next++) {
      const missing = this.#expectedChangesAt(next)
      if (missing.length > 0) return `revision ${next} is missing: ${textOf(missing)}`
    }
    this.nextRevision = Math.max(this.nextRevision, revision + 1)
    return null
  }

  /** Checks that a watch that was cancelled by a compaction really needed a compacted revision. */
  compacted(compactRevision: number): string | null {
    if (this.nextRevision < compactRevision) return null
    return `the compaction at ${compactRevision} ends it, but it needs only ${this.nextRevision}`
  }

  #expectedChangesAt(revision: number): readonly Change[] {
    const { keys, withPrevious, withoutPuts, withoutDeletions } = this.#request
    const state = this.#history.at(revision)
    return (state?.changes ?? []).flatMap((entry) => {
      const kind = changeKindOf(entry)
      const isFiltered = kind === 'put' ? withoutPuts : withoutDeletions
      if (isFiltered || !isInRange(keys, entry.key)) return []
      const before = state?.before?.entries.find(({ key }) => bytesEqual(key, entry.key))
      return [{ kind, entry, previous: (withPrevious && before) || null }]
    })
  }
}

/**
 * Groups adjacent changes that have the same revision.
 *
 * @internal
 */
export function byRevision(changes: readonly KeyValue[]): (readonly [number, KeyValue[]])[] {
  const groups: [number, KeyValue[]][] = []
  for (const change of changes) {
    const last = groups.at(-1)
    if (last?.[0] === change.modRevision) last[1].push(change)
    else groups.push([change.modRevision, [change]])
  }
  return groups
}

function changeKindOf({ createRevision }: KeyValue): Change['kind'] {
  return createRevision === 0 ? 'delete' : 'put'
}

function isSameChange(expected: Change, change: Change, mayLackPrevious: boolean): boolean {
  if (expected.kind !== change.kind || !isSameEntry(expected.entry, change.entry)) return false
  if (change.previous === null) return expected.previous === null || mayLackPrevious
  return expected.previous !== null && isSameEntry(expected.previous, change.previous)
}

function isSameEntry(a: KeyValue, b: KeyValue): boolean {
  return (
    bytesEqual(a.key, b.key) &&
    bytesEqual(a.value, b.value) &&
    a.createRevision === b.createRevision &&
    a.modRevision === b.modRevision &&
    a.version === b.version &&
    a.leaseId === b.leaseId
  )
}

function textOf(changes: readonly Change[]): string {
  const texts = changes.map(({ entry }) => {
    const keys = { kind: 'key', key: entry.key } as const
    if (entry.createRevision === 0)
      return requestText({ kind: 'delete', keys, withPrevious: false })
    return requestText({ kind: 'put', ...entry, withPrevious: false })
  })
  return texts.join(', ') || 'nothing'
}
