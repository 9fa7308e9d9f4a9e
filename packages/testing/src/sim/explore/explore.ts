/**
 * The explorer, a model checker for the core's own code. It visits every state of a cluster within
 * a scope, breadth first, so that the path to a violation is short. docs/internals/explorer.md
 * describes the model and its limits.
 */
import { definitionOf, type Scope } from './bounded-scope.ts'
import { Fingerprint, Fingerprints } from './fingerprints.ts'
import { allReductions, type Milestone, type Reductions, type ScopeDefinition } from './scope.ts'
import { type ClusterState, StateSpace, type Step } from './state-space.ts'
import { explain, type FoundBreach } from './trace.ts'
import { Violation } from './violation.ts'

export interface Exploration {
  /** Number of distinct states found. */
  readonly states: number
  /** Number of transitions, including those that changed nothing. */
  readonly transitions: number
  /** The largest number of actions on a shortest path to any state. */
  readonly depth: number
  /** Number of distinct states of single servers, and of distinct messages. */
  readonly localStates: number
  readonly messages: number
  /** Whether every state of the scope was found. */
  readonly isExhausted: boolean
  /**
   * Upper bound for the probability that a state was missed because its fingerprint equals
   * another's.
   */
  readonly missProbability: number
  readonly breach: FoundBreach | null
  /** What has happened in at least one step. */
  readonly milestones: readonly Milestone[]
}

/** Called regularly with the number of states and the depth so far. */
type SearchProgress = (states: number, depth: number) => void

interface SearchOptions {
  /** The search stops after this number of states. */
  readonly statesMax: number
  /** All of them by default. */
  readonly reductions?: Reductions
  readonly progress?: SearchProgress | undefined
  /** Called once with each state. */
  readonly visit?: (state: ClusterState) => void
}

/** Explores a cluster that begins with empty logs, within the given bounds. */
export function explore(scope: Scope, progress?: SearchProgress): Exploration {
  return search(definitionOf(scope), { statesMax: scope.statesMax, progress })
}

/** Explores a scope until it is exhausted, a guarantee is broken, or `statesMax` is reached. */
export function search(scope: ScopeDefinition, options: SearchOptions): Exploration {
  return new Search(scope, options).run()
}

/** The steps to a state, as a list that is linked backwards. Null is the empty path. */
type Path = { readonly previous: Path; readonly step: Step } | null

interface FoundState {
  readonly state: ClusterState
  readonly path: Path
}

const statesPerProgressReport = 10_000

class Search {
  readonly #scope: ScopeDefinition
  readonly #options: SearchOptions
  readonly #reductions: Reductions
  readonly #space: StateSpace
  readonly #visited = new Fingerprints()
  /** The states of the next depth. */
  #frontier: FoundState[] = []
  /** The path that is being tried. After a violation, it leads there. */
  #path: Path = null
  #depth = 0
  #transitions = 0

  constructor(scope: ScopeDefinition, options: SearchOptions) {
    this.#scope = scope
    this.#options = options
    this.#reductions = options.reductions ?? allReductions
    this.#space = new StateSpace(scope, this.#reductions)
  }

  run(): Exploration {
    let isExhausted = false
    let breach: FoundBreach | null = null
    try {
      isExhausted = this.#visitAll()
    } catch (error) {
      if (!(error instanceof Violation)) throw error
      breach = explain(this.#scope, this.#reductions, stepsOf(this.#path))
    }
    const states = this.#visited.size
    const { localStates, milestones } = this.#space
    return {
      states,
      transitions: this.#transitions,
      depth: this.#depth,
      localStates: localStates.size,
      messages: localStates.packetCount,
      isExhausted,
      missProbability: (states ** 2 + localStates.size ** 2) / 2 ** 65,
      breach,
      milestones: [...milestones].sort(),
    }
  }

  /** Returns whether the scope was exhausted. */
  #visitAll(): boolean {
    this.#add(this.#space.prepare())
    for (;;) {
      const current = this.#frontier
      this.#frontier = []
      for (const found of current) {
        if (this.#visited.size >= this.#options.statesMax) return false
        this.#expand(found)
      }
      if (this.#frontier.length === 0) return true
      this.#depth += 1
    }
  }

  #expand({ state, path }: FoundState): void {
    for (const step of this.#space.stepsFrom(state)) {
      this.#transitions += 1
      this.#path = { previous: path, step }
      const next = this.#space.after(state, step)
      if (next !== null) this.#add(next)
    }
  }

  /** Adds the state at the end of the current path, unless it was found before. */
  #add(state: ClusterState): void {
    const print = new Fingerprint()
    print.mix(state.history.number)
    for (const count of state.progress) print.mix(count)
    for (const { number } of state.endpoints) print.mix(number)
    print.end()
    if (!this.#visited.add(print.high, print.low)) return
    this.#frontier.push({ state, path: this.#path })
    this.#options.visit?.(state)
    const { size } = this.#visited
    if (size % statesPerProgressReport === 1) this.#options.progress?.(size, this.#depth)
  }
}

function stepsOf(path: Path): Step[] {
  const steps: Step[] = []
  for (let rest = path; rest !== null; rest = rest.previous) steps.push(rest.step)
  return steps.reverse()
}
