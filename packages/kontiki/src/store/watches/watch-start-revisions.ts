/**
 * Finds the start revision of a watch "from now on" when this client lacks the current revision.
 * The watch queries the revision, but later requests of the same client can overtake that query. So
 * the revisions in their responses are upper bounds for the start: the watch must report this
 * client's later writes, and every change that its later reads do not contain.
 */
import type { StoreResult } from '../machine/index.ts'

type Answer = StoreResult | { readonly revision: number }

/** A node in a linked list of upper bounds for the start revisions of waiting watches. */
interface RevisionBound {
  revision: number | Promise<number>
  next: RevisionBound | null
}

export class WatchStartRevisions {
  /** The number of watches that wait for the current revision. */
  #waitingWatchCount = 0
  /** The empty tail of the list. A waiting watch keeps the node that was the tail at its start. */
  #tail: RevisionBound = { revision: Infinity, next: null }

  /** Whether a watch waits for the answer to its query. */
  get isWaiting(): boolean {
    return this.#waitingWatchCount > 0
  }

  /** Resolves with a watch's start revision, at least `least`. `ask` sends a linearizable query. */
  add(least: () => number, ask: () => Promise<Answer>): Promise<number> {
    const first = this.#tail
    this.#waitingWatchCount += 1
    const beginning = ask()
      .finally(() => this.#waitingWatchCount--)
      .then(async (answer) =>
        Math.max(least(), await lowerRevision(revisionBoundOf(answer), this.#lowestBound(first))),
      )
    // The caller may never iterate over the watch, so the rejection must be handled here.
    beginning.catch(() => {})
    return beginning
  }

  /** Makes all waiting watches start at this revision or earlier. */
  limit(revision: number | Promise<number>): void {
    if (!this.isWaiting) return
    const next = { revision: Infinity, next: null }
    Object.assign(this.#tail, { revision, next })
    this.#tail = next
  }

  /** Lets a request's answer limit the start of waiting watches. Call it for each new request. */
  follow<Result extends Answer>(request: Promise<Result>): Promise<Result> {
    if (this.isWaiting) this.limit(request.then(revisionBoundOf, () => Infinity))
    return request
  }

  /** Returns the lowest bound from `first` on, and caches it in the nodes for other watches. */
  #lowestBound(first: RevisionBound): RevisionBound['revision'] {
    const links: RevisionBound[] = []
    for (let link = first; link.next !== null; link = link.next) links.push(link)
    let lowest: RevisionBound['revision'] = Infinity
    for (const link of links.reverse()) {
      lowest = lowerRevision(link.revision, lowest)
      Object.assign(link, { revision: lowest, next: this.#tail })
    }
    return lowest
  }
}

async function lowerRevision(
  one: RevisionBound['revision'],
  other: RevisionBound['revision'],
): Promise<number> {
  return Math.min(await one, await other)
}

/** Returns the revision of a request's change, or the next revision if it changed nothing. */
function revisionBoundOf(answer: Answer): number {
  if (!('revision' in answer)) return Infinity
  return !('kind' in answer) || hasChanged(answer) ? answer.revision : answer.revision + 1
}

function hasChanged(result: StoreResult): boolean {
  if (result.kind === 'transaction') return result.results.some(hasChanged)
  if (result.kind === 'delete') return result.deleted > 0
  return result.kind === 'put' || result.kind === 'sum'
}
