/**
 * Explores every state of the cluster within a scope, breadth first, so that a violation is found
 * on a shortest path.
 *
 * All servers are alike, and each lists the others in the same cyclic order. So it is enough to
 * explore the states in which server 1 is the first to start an election.
 */
import type { Breach } from '../checkers/index.ts'
import { findViolation } from './guarantees.ts'
import {
  type ClusterState,
  commandOf,
  crashAction,
  heartbeatAction,
  type LocalAction,
  proposeAction,
  type ServerAction,
  StateSpace,
  saveAction,
  timeoutAction,
} from './world.ts'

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
}

export interface FoundBreach extends Breach {
  /** The actions on a shortest path to the violation, one per line. */
  readonly way: readonly string[]
}

/** Called regularly with the number of states and the depth so far. */
export type SearchProgress = (states: number, depth: number) => void

export function explore(scope: Scope, progress: SearchProgress = () => {}): Exploration {
  return new Search(scope, progress).run()
}

class Search {
  readonly #scope: Scope
  readonly #stateSpace: StateSpace
  readonly #visited = new VisitedStates()
  readonly #progress: SearchProgress
  #depth = 0
  #breach: FoundBreach | null = null

  constructor(scope: Scope, progress: SearchProgress) {
    this.#scope = scope
    this.#stateSpace = new StateSpace(scope)
    this.#progress = progress
  }

  run(): Exploration {
    const initial = this.#stateSpace.initial()
    this.#visited.add(initial, 0, 0, 0)
    let frontier = [initial]
    while (frontier.length > 0 && !this.#isOver()) {
      frontier = this.#expand(frontier)
      if (frontier.length > 0) this.#depth += 1
    }
    return {
      states: this.#visited.size,
      transitions: this.#stateSpace.transitions,
      depth: this.#depth,
      localStates: this.#stateSpace.localStates,
      messages: this.#stateSpace.messages.size,
      isExhausted: frontier.length === 0 && this.#breach === null,
      missProbability: this.#visited.size ** 2 / 2 ** 65,
      breach: this.#breach,
    }
  }

  #isOver(): boolean {
    return this.#breach !== null || this.#visited.size >= this.#scope.statesMax
  }

  /** Returns the new successors of `worlds`, which are the states that were found last. */
  #expand(worlds: readonly ClusterState[]): ClusterState[] {
    const frontier: ClusterState[] = []
    const first = this.#visited.size - worlds.length
    for (const [i, world] of worlds.entries()) {
      if (i % 10_000 === 0) this.#progress(this.#visited.size, this.#depth)
      const from = first + i
      // All servers are identical at the beginning, so only server 1 acts first.
      const actors = from === 0 ? 1 : world.servers.length
      for (let at = 0; at < actors; at++) this.#exploreActionsOf(world, from, at, frontier)
      if (this.#isOver()) return frontier
    }
    return frontier
  }

  #exploreActionsOf(world: ClusterState, from: number, at: number, frontier: ClusterState[]): void {
    try {
      this.#stateSpace.successors(world, at, (what, next) => {
        const number = this.#visited.add(next, from, at, what)
        if (number === null) return
        frontier.push(next)
        const breach = this.#breach ?? findViolation(this.#stateSpace, world, next)
        if (breach === null || this.#breach !== null) return
        this.#breach = { ...breach, way: this.#describePath(this.#visited.pathTo(number)) }
      })
    } catch (error) {
      // A failed assertion of the core counts as a violation. The action that failed comes after
      // the last recorded one.
      const detail = error instanceof Error ? error.message : String(error)
      const way = this.#describePath(this.#visited.pathTo(from))
      way.push(`then an action of server ${this.#stateSpace.voters[at]}`)
      this.#breach ??= { invariant: 'Assertion of the core', detail, way }
    }
  }

  #describePath(way: readonly ServerAction[]): string[] {
    return way.map(({ at, what }) => {
      const server = this.#stateSpace.voters[at] as string
      if (what === timeoutAction) return `timeout  ${server}`
      if (what === heartbeatAction) return `heartbeat  ${server}`
      if (what === crashAction) return `crash and restart  ${server}`
      if (what === saveAction) return `save  ${server}`
      if (what <= proposeAction) return `propose  ${server} "${commandOf(what)}"`
      return `deliver  ${this.#stateSpace.messages.text(what)}`
    })
  }
}

// The scope limits the exploration. Within it, everything is explored: which messages arrive, how
// often, in what order or never, which servers time out or crash, and when.

export interface Scope {
  /** Number of servers, from 1 to 5. */
  readonly servers: number
  /** Highest term. No server starts an election that would lead to a later one. */
  readonly terms: number
  /** Number of servers that may start elections, from 1 to `servers`. The others only vote. */
  readonly candidates: number
  /**
   * Maximum number of entries in a message; 0 for no limit. A limit of 1 exposes bugs that larger
   * messages hide.
   */
  readonly entriesMax: 0 | 1
  /** Total number of commands that clients propose. */
  readonly commands: number
  /**
   * If 1, commands reach the leader through a follower, which may commit them before the leader
   * does. Saving a command is then a separate action, and a crash before it loses the command.
   */
  readonly offers: 0 | 1
  /** Total number of crashes, each followed by a restart. */
  readonly crashes: number
  /** Total number of heartbeats, except those that a new leader sends at once. */
  readonly heartbeats: number
  /**
   * Number of states after which the exploration stops, to limit memory. The scope is then not
   * exhausted.
   */
  readonly statesMax: number
}

/**
 * The default scope, which is exhausted in a minute or two. Every server votes, and two may start
 * elections.
 */
export const defaultScope: Scope = {
  servers: 3,
  terms: 2,
  candidates: 2,
  entriesMax: 0,
  commands: 2,
  offers: 0,
  crashes: 1,
  heartbeats: 0,
  statesMax: 4_000_000,
}

// The states found so far, and the action that first led to each.

class VisitedStates {
  readonly #fingerprints = new Fingerprints()
  /** By state number: the preceding state, and the server and action that led from there. */
  readonly #predecessors: number[] = []
  readonly #actingServers: number[] = []
  readonly #actions: number[] = []

  get size(): number {
    return this.#fingerprints.size
  }

  /** Adds a state. Returns its number, or null if it was found before. */
  add(world: ClusterState, from: number, at: number, what: LocalAction): number | null {
    if (!this.#isNew(world)) return null
    this.#predecessors.push(from)
    this.#actingServers.push(at)
    this.#actions.push(what)
    return this.#predecessors.length - 1
  }

  /** Returns the actions on a shortest path from the first state to this one. */
  pathTo(number: number): ServerAction[] {
    const way: ServerAction[] = []
    for (let world = number; world > 0; world = this.#predecessors[world] as number) {
      way.push({ at: this.#actingServers[world] as number, what: this.#actions[world] as number })
    }
    return way.reverse()
  }

  #isNew(world: ClusterState): boolean {
    const print = new Fingerprint()
    print.mix(world.commandsLeft)
    print.mix(world.crashesLeft)
    print.mix(world.heartbeatsLeft)
    for (const server of world.servers) print.mix(server.id)
    print.mix(world.leaders.length)
    for (const { term, server } of world.leaders) {
      print.mix(term)
      print.mix(server.charCodeAt(0))
    }
    print.mix(world.committed.length)
    for (const { term, command } of world.committed) {
      print.mix(term)
      print.mix(command[0] ?? 0)
    }
    for (const message of world.messages) print.mix(message)
    print.end()
    return this.#fingerprints.add(print.high, print.low)
  }
}

/**
 * A set of 64-bit fingerprints in two typed arrays. A state needs 16 bytes instead of some hundred,
 * and there is no garbage to collect. Two different states have the same fingerprint with a
 * probability of one in 2^64. The result reports the probability that this has happened at all.
 */
export class Fingerprints {
  #highWords: Uint32Array = new Uint32Array(1 << 16)
  #lowWords: Uint32Array = new Uint32Array(1 << 16)
  #size = 0

  get size(): number {
    return this.#size
  }

  /**
   * Adds a fingerprint, and returns whether it is new. Zero marks an empty slot, so an all-zero
   * fingerprint is stored with `high` set to 1.
   */
  add(high: number, low: number): boolean {
    const first = high === 0 && low === 0 ? 1 : high
    const mask = this.#highWords.length - 1
    let at = low & mask
    // Linear probing.
    for (; !this.#holds(at, 0, 0); at = (at + 1) & mask) {
      if (this.#holds(at, first, low)) return false
    }
    this.#highWords[at] = first
    this.#lowWords[at] = low
    this.#size += 1
    if (this.#size * 5 > this.#highWords.length * 3) this.#grow()
    return true
  }

  #holds(at: number, high: number, low: number): boolean {
    return this.#highWords[at] === high && this.#lowWords[at] === low
  }

  #grow(): void {
    const [highs, lows] = [this.#highWords, this.#lowWords]
    this.#highWords = new Uint32Array(highs.length * 2)
    this.#lowWords = new Uint32Array(highs.length * 2)
    this.#size = 0
    highs.forEach((high, at) => {
      if (high !== 0 || lows[at] !== 0) this.add(high, lows[at] as number)
    })
  }
}

/** Two 32-bit hashes of a sequence of numbers, each mixed as in MurmurHash3 with its own seed. */
export class Fingerprint {
  high = 0x9747b28c
  low = 0x3c6ef372

  mix(value: number): void {
    this.high = mixHash(this.high, Math.imul(value, 0xcc9e2d51))
    this.low = mixHash(this.low, Math.imul(value ^ 0x5bd1e995, 0x1b873593))
  }

  end(): void {
    this.high = finalizeHash(this.high) >>> 0
    this.low = finalizeHash(this.low) >>> 0
  }
}

function mixHash(hash: number, value: number): number {
  const rotated = (value << 15) | (value >>> 17)
  const next = hash ^ Math.imul(rotated, 0x1b873593)
  return (Math.imul((next << 13) | (next >>> 19), 5) + 0xe6546b64) | 0
}

function finalizeHash(hash: number): number {
  let value = hash
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return value ^ (value >>> 16)
}
