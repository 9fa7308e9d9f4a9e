/**
 * Judges a torture run. The changes that a watch has reported show the store at each revision, and
 * the revisions put all operations in an order. The run is linearizable if that order explains
 * every answer and every change, and respects the order in which clients have received answers.
 * This needs no search, so it also works for the millions of operations of an hour.
 */
import { bytesEqual, latin1Decode } from 'kontiki/internal/base/bytes.js'
import {
  defaultWatch,
  encodeStoreResult,
  type StoreResult,
} from 'kontiki/internal/store/machine/index.js'
import {
  byRevision,
  changesText,
  emptyStore,
  executeInModel,
  hasChanged,
  requestText,
  StoreHistory,
  type StoreInput,
  type StoreState,
  type Verdict,
  WatchCheck,
} from '../linearizability/index.ts'
import { isLockKey } from './locks.ts'
import type { Attempt } from './recorder.ts'
import { firstChangeRevision, type Informer, type WatchReport } from './watches.ts'

export interface Judgement {
  readonly linearizable: Verdict
  /** Number of requests without an answer that have changed something. */
  readonly unknownApplied: number
  readonly problems: readonly string[]
}

/** Maximum number of problems of each kind. Later ones usually follow from the first. */
const problemsShownMax = 5

/** Checks a run. If it ended early, it has no watches, and only the order of answers is checked. */
export function judge(
  attempts: readonly Attempt[],
  watches: readonly WatchReport[],
  informers: readonly Informer[] = [],
): Judgement {
  const history = new StoreHistory({ ...emptyStore, leases: null })
  for (const [, changes] of byRevision(watches[0]?.changes ?? [])) history.addChanges(changes)
  const ofWatches = watches.flatMap(({ keys, changes }) => {
    const rules = new WatchCheck({ ...defaultWatch, keys }, history, firstChangeRevision)
    const problem = rules.received(changes) ?? rules.progressed(history.last.revision)
    return problem === null ? [] : [`a watch is wrong: ${problem}`]
  })
  const isComplete = watches.length > 0 && ofWatches.length === 0
  for (const { keys, listRevision, checks } of isComplete ? informers : []) {
    const rules = new WatchCheck(
      { ...defaultWatch, keys, withPrevious: true },
      history,
      listRevision + 1,
    )
    const problem = checks.reduce<string | null>((found, check) => found ?? check(rules), null)
    if (problem === null || ofWatches.length >= problemsShownMax) continue
    ofWatches.push(`the watch after the list at revision ${listRevision} is wrong: ${problem}`)
  }
  const order = new RevisionOrder(isComplete ? history : null, attempts)
  const wrong = [order.checkAnswers(), order.checkChanges()].flatMap((problems) =>
    problems.slice(0, problemsShownMax),
  )
  const linearizable = wrong.length > 0 ? 'illegal' : isComplete ? 'ok' : 'unknown'
  return { linearizable, unknownApplied: order.unknownApplied, problems: [...ofWatches, ...wrong] }
}

class RevisionOrder {
  unknownApplied = 0
  readonly #history: StoreHistory | null
  readonly #attempts: readonly Attempt[]
  /** The revisions of the acknowledged changes. */
  readonly #acknowledged = new Set<number>()

  constructor(history: StoreHistory | null, attempts: readonly Attempt[]) {
    this.#history = history
    this.#attempts = attempts
  }

  /** Checks each answer against the model's result at the answer's revision. */
  checkAnswers(): string[] {
    return this.#attempts.flatMap((attempt) => {
      const { request, outcome } = attempt
      if (typeof outcome === 'string' || !('revision' in outcome)) return []
      const problem = this.#problemOf(attempt, outcome)
      if (problem === null) return []
      return `${requestText(request)} has revision ${outcome.revision}, ${problem}`
    })
  }

  #problemOf(
    { request, minRevision }: Attempt,
    result: StoreResult & { revision: number },
  ): string | null {
    const { revision } = result
    const isChange = hasChanged(result)
    if (isChange && this.#acknowledged.has(revision)) return 'like another change'
    if (isChange) this.#acknowledged.add(revision)
    if (revision < (isChange ? minRevision + 1 : minRevision))
      return `but ${minRevision} was in an answer before`
    if (this.#history === null || request.kind === 'history') return null
    const after = this.#history.at(revision)
    const before = isChange ? after?.before : after
    if (after === undefined || before == null) return 'which no watch has reported'
    const expected = encodeStoreResult(executeInModel(before, request, 0).result)
    if (!bytesEqual(expected, encodeStoreResult(result))) return 'at which its answer is wrong'
    return isChange && !producesRevision(request, after)
      ? 'at which a watch reports other changes'
      : null
  }

  /** Checks that each unacknowledged change comes from a separate request of unknown outcome. */
  checkChanges(): string[] {
    const unknown = new Map<string, Attempt[]>()
    for (const attempt of this.#attempts.filter(({ outcome }) => outcome === 'unknown')) {
      const serial = firstValueOf(attempt.request)
      if (!unknown.has(serial)) unknown.set(serial, [])
      if (attempt.request.kind !== 'range') unknown.get(serial)?.push(attempt)
    }
    return (this.#history?.revisions ?? []).flatMap(([change], at) => {
      const after = this.#history?.at(firstChangeRevision + at) as StoreState
      if (change === undefined || this.#acknowledged.has(after.revision)) return []
      // The requests of the lock's clients are not recorded.
      if (after.changes.every(({ key }) => isLockKey(key))) return []
      const serial = latin1Decode(change.value)
      const candidates = unknown.get(serial) ?? []
      const found = candidates.findIndex(
        ({ request, minRevision }) =>
          minRevision < after.revision && producesRevision(request, after),
      )
      if (found === -1) {
        const what = serial === '' ? 'deletes' : `puts ${serial} to`
        const why = 'was executed twice, reported as not applied, or not sent by then'
        return `revision ${after.revision} ${what} ${latin1Decode(change.key)}: the request ${why}`
      }
      const [cause] = candidates.splice(found, 1)
      if (cause?.request.kind !== 'revokeLease') this.unknownApplied += 1
      return []
    })
  }
}

/** Whether the request, run on the previous state, produces exactly this revision's changes. */
function producesRevision(request: StoreInput, { before, changes }: StoreState): boolean {
  if (request.kind === 'history' || before === null) return false
  const { state } = executeInModel(before, request, 0)
  return state.revision > before.revision && changesText(state.changes) === changesText(changes)
}

/** Returns the value of the request's first change, which is empty for a deletion. */
function firstValueOf(request: StoreInput | undefined): string {
  if (request?.kind === 'transaction') return firstValueOf(request.success[0])
  return request?.kind === 'put' && request.value !== null ? latin1Decode(request.value) : ''
}
