/**
 * Traces: the steps to a violation, as text that can be read and replayed. A replay uses no
 * reduction, so each printed trace also confirms that its violation is real.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { Breach } from '../checkers/index.ts'
import { describeAction } from './actions.ts'
import type { Endpoint } from './network.ts'
import { noReductions, type Reductions, type ScopeDefinition } from './scope.ts'
import { describeView } from './server-view.ts'
import { type ClusterState, StateSpace, type Step } from './state-space.ts'
import { breachOf, Violation } from './violation.ts'

export interface FoundBreach extends Breach {
  /** The steps from the prepared state to the violation, one per line. */
  readonly way: readonly string[]
  /** The lines of the trace: the prepared state, and the numbered steps with their results. */
  readonly trace: readonly string[]
}

export interface Replay {
  readonly trace: readonly string[]
  readonly breach: Breach | null
  /** The first step that was not possible; null if there was none. */
  readonly impossibleStep: string | null
}

/** Returns the numbered steps in the text of a trace. All other lines are comments. */
export function stepsInTrace(text: string): string[] {
  return text.split(/[\r\n]+/).flatMap((line) => /^\d+\.\s+(.+)$/.exec(line.trim())?.[1] ?? [])
}

/** Performs the described steps, from the prepared state of a scope. */
export function replay(scope: ScopeDefinition, way: readonly string[]): Replay {
  return new Replayer(scope).run(way)
}

/** Turns the path on which a search has found a violation into a trace without needless steps. */
export function explain(
  scope: ScopeDefinition,
  reductions: Reductions,
  path: readonly Step[],
): FoundBreach {
  const replayer = new Replayer(scope)
  let way = withReducedDeliveries(scope, reductions, path)
  const invariant = replayer.run(way).breach?.invariant
  for (let at = way.length - 1; at >= 0; at--) {
    const shorter = way.toSpliced(at, 1)
    if (replayer.run(shorter).breach?.invariant === invariant) way = shorter
  }
  const { breach, trace } = replayer.run(way)
  assert(breach !== null, 'a violation also occurs without the reductions')
  return { ...breach, way, trace }
}

/** Describes the steps of a path, and the deliveries that the reductions perform between them. */
function withReducedDeliveries(
  scope: ScopeDefinition,
  reductions: Reductions,
  path: readonly Step[],
): string[] {
  const space = new StateSpace(scope, reductions)
  const way: string[] = []
  space.onReducedDelivery = (delivery) => way.push(describeAction(delivery.packet.to, delivery))
  try {
    let state = space.prepare()
    for (const step of path) {
      way.push(describeStep(space, step))
      state = space.after(state, step) ?? state
    }
  } catch (error) {
    // The path is expected to end in a violation.
    if (!(error instanceof Violation)) throw error
  }
  return way
}

function describeStep({ ids }: StateSpace, { at, action }: Step): string {
  return describeAction(ids[at] as ServerId, action)
}

/** A step that fits a line of a trace, and the state in which it is possible. */
interface Match {
  readonly state: ClusterState
  readonly step: Step
}

const indent = ' '.repeat(7)

class Replayer {
  readonly #space: StateSpace
  /** The first state, or the guarantee that the preparation itself breaks. */
  readonly #start: ClusterState | Breach

  constructor(scope: ScopeDefinition) {
    this.#space = new StateSpace(scope, noReductions)
    try {
      this.#start = this.#space.prepare()
    } catch (error) {
      this.#start = breachOf(error)
    }
  }

  run(way: readonly string[]): Replay {
    const space = this.#space
    if ('invariant' in this.#start) {
      const performed = space.preparation.performed.map((line) => indent + line)
      const trace = ['During the preparation:', ...performed]
      return { trace, breach: this.#start, impossibleStep: null }
    }
    const servers = this.#start.endpoints.map(({ state }) => indent + describeView(state.view))
    const trace = ['The prepared state:', ...servers]
    // An event may occur in several sequences. These states differ only in the one that was used.
    let states = [this.#start]
    for (const [position, text] of way.entries()) {
      const matches = states.flatMap((state) => this.#matchesOf(state, text))
      const [first] = matches
      if (first === undefined) return { trace, breach: null, impossibleStep: text }
      trace.push(`${String(position + 1).padStart(3)}. ${text}`, ...this.#resultsOf(first))
      try {
        const next = matches.map(({ state, step }) => space.after(state, step) ?? state)
        states = [...new Map(next.map((state) => [state.progress.join(), state])).values()]
      } catch (error) {
        return { trace, breach: breachOf(error), impossibleStep: null }
      }
    }
    return { trace, breach: null, impossibleStep: null }
  }

  #matchesOf(state: ClusterState, text: string): Match[] {
    return this.#space
      .stepsFrom(state)
      .filter((step) => describeStep(this.#space, step) === text)
      .map((step) => ({ state, step }))
  }

  /** Describes the acting server if the step changes it, and the reads that it grants. */
  #resultsOf(match: Match): string[] {
    const { at, action } = match.step
    const { state } = match.state.endpoints[at] as Endpoint
    const { next, grantedReads } = this.#space.localStates.transition(state, action)
    const lines = grantedReads.map(({ readId, index }) => `grants read ${readId} at index ${index}`)
    const description = describeView(next.view)
    if (description !== describeView(state.view)) lines.unshift(description)
    return lines.map((line) => indent + line)
  }
}
