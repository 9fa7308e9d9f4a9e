/** How a request of the console has ended, and the outcomes of recent actions. */
import { SqlError } from '@kontiki/sqlite'
import { KontikiError, StoreError } from 'kontiki'
import { OptionError } from 'kontiki/internal/base/options.js'
import type { FailureKind } from './messages.ts'

const recentActionsMax = 1000

/** Classifies an error. Only an action can have an unknown outcome: a read has no effect. */
export function failureOf(
  error: unknown,
  isAction: boolean,
): { readonly kind: FailureKind; readonly status: number } {
  if (!(error instanceof KontikiError)) return { kind: 'refused', status: 400 }
  if (isAction && error.outcome !== 'notApplied') return { kind: 'unknown', status: 503 }
  if (error.code === 'permissionDenied') return { kind: 'refused', status: 403 }
  if (error instanceof StoreError || error instanceof OptionError || error instanceof SqlError) {
    return { kind: 'refused', status: 400 }
  }
  if (error.code === 'REFUSED') return { kind: 'refused', status: 409 }
  const isRefused = error.code === 'TOO_LARGE' || error.code === 'DENIED'
  return isRefused ? { kind: 'refused', status: 400 } : { kind: 'failed', status: 503 }
}

/**
 * Performs each action once. A browser sends a request again by itself if its connection closes
 * before the response, even if the server has performed it.
 */
export class RecentActions {
  readonly #outcomes = new Map<string, Promise<unknown>>()

  once(id: string, perform: () => Promise<unknown>): Promise<unknown> {
    const outcome = this.#outcomes.get(id) ?? perform()
    this.#outcomes.set(id, outcome)
    const [oldest = ''] = this.#outcomes.keys()
    if (this.#outcomes.size > recentActionsMax) this.#outcomes.delete(oldest)
    return outcome
  }
}
