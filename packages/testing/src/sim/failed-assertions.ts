/** Makes a run fail for an assertion whose error the simulated code has caught or ignored. */
import { type AssertionError, onFailedAssertion } from 'kontiki/internal/base/assert.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { type Failure, failureOf } from './world/failure.ts'

interface Result {
  readonly failure: Failure | null
  readonly clusterMs: Milliseconds
}

/** Listens from its construction until `stop`. */
export class FailedAssertions {
  #first: AssertionError | null = null
  readonly stop: () => void = onFailedAssertion((error) => {
    this.#first ??= error
  })

  /** Returns the result with the first failed assertion, unless the run has another failure. */
  addTo<Given extends Result>(result: Given): Given {
    if (result.failure !== null || this.#first === null) return result
    return { ...result, failure: failureOf(this.#first, result.clusterMs, null) }
  }
}
