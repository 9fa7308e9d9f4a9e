/**
 * The states of single servers, and the transitions between them. The core is deterministic, so a
 * state is stored as the actions that led to it. Each transition runs the real core once, after a
 * replay of those actions. Many states of the cluster share few states of single servers.
 */
import type { LogIndex, ReadId, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { Action, Packet } from './actions.ts'
import { Interner } from './interner.ts'
import { ModelServer } from './model-server.ts'
import type { Reductions, ScopeDefinition } from './scope.ts'
import { checkServerState, checkServerStep } from './server-checks.ts'
import { fingerprintOf, fingerprintOfPacket, fingerprintOfServer } from './server-fingerprint.ts'
import { type ServerView, viewOf } from './server-view.ts'
import { Violation } from './violation.ts'

/** A value with a number that only equal values share. */
export type Numbered<Value> = Value & { readonly number: number }

/** The action that delivers a packet. Equal packets share one such object. */
export type Delivery = Numbered<{ readonly kind: 'receive'; readonly packet: Packet }>

export interface GrantedRead {
  readonly readId: ReadId
  readonly index: LogIndex
}

export interface LocalState {
  readonly number: number
  /** Equal for states that differ only in the messages that wait for a save. */
  readonly fingerprint: string
  readonly view: Numbered<ServerView>
  /** How the state was first reached; null for the first start of a server. */
  readonly origin: { readonly state: LocalState; readonly action: Action } | null
  readonly transitions: Map<Action, Transition>
}

export interface Transition {
  readonly next: LocalState
  readonly sent: readonly Delivery[]
  readonly grantedReads: readonly GrantedRead[]
  /** The rule that the server breaks in this transition, if any. */
  readonly violation: Violation | null
}

/** Most transitions send and grant nothing, and share this list to save memory. */
const nothing: readonly never[] = []

/** The most servers that are kept for further transitions. */
const runningServersMax = 256

export class LocalStates {
  readonly #scope: ScopeDefinition
  readonly #reductions: Reductions
  readonly #states = new Interner<LocalState>()
  readonly #views = new Interner<Numbered<ServerView>>()
  readonly #deliveries = new Interner<Delivery>()
  /** The servers that ran last, by their states. A transition from such a state needs no replay. */
  readonly #runningServers = new Map<LocalState, ModelServer>()

  constructor(scope: ScopeDefinition, reductions: Reductions) {
    this.#scope = scope
    this.#reductions = reductions
  }

  get size(): number {
    return this.#states.size
  }

  get packetCount(): number {
    return this.#deliveries.size
  }

  /** Returns the state of a server that starts for the first time. */
  initial(id: ServerId): LocalState {
    return this.#intern(new ModelServer(id, this.#scope), null)
  }

  transition(state: LocalState, action: Action): Transition {
    let transition = state.transitions.get(action)
    if (transition === undefined) {
      transition = this.#compute(state, action)
      state.transitions.set(action, transition)
    }
    return transition
  }

  #compute(state: LocalState, action: Action): Transition {
    const server = this.#takeServerIn(state)
    try {
      const output = server.perform(action)
      const next = this.#intern(server, { state, action })
      checkServerStep({ before: state.view, action, after: next.view, output })
      if (this.#runningServers.size >= runningServersMax) this.#runningServers.clear()
      this.#runningServers.set(next, server)
      const sent = output.sent.map(({ packet }) => this.#deliveryOf(packet))
      const granted = output.answers.filter((answer) => answer.kind === 'readGranted')
      return {
        next,
        sent: sent.length > 0 ? sent : nothing,
        grantedReads: granted.length > 0 ? granted : nothing,
        violation: null,
      }
    } catch (error) {
      const violation =
        error instanceof Violation ? error : new Violation('Assertion of the core', String(error))
      return { next: state, sent: nothing, grantedReads: nothing, violation }
    }
  }

  /** Returns a server in this state, which the caller may change. */
  #takeServerIn(state: LocalState): ModelServer {
    const running = this.#runningServers.get(state)
    if (running !== undefined) {
      this.#runningServers.delete(state)
      return running
    }
    if (state.origin === null) return new ModelServer(state.view.id, this.#scope)
    const server = this.#takeServerIn(state.origin.state)
    server.repeat(state.origin.action)
    return server
  }

  #intern(server: ModelServer, origin: LocalState['origin']): LocalState {
    const fingerprint = fingerprintOfServer(server, this.#reductions.ignoresBookkeeping)
    return this.#states.intern(`${fingerprint} ${this.#heldPacketsOf(server)}`, (number) => {
      const view = this.#internView(viewOf(server))
      checkServerState(server.driver, view)
      return { number, fingerprint, view, origin, transitions: new Map() }
    })
  }

  #internView(view: ServerView): Numbered<ServerView> {
    return this.#views.intern(fingerprintOf(view), (number) => ({ ...view, number }))
  }

  /** Lists for each pending save the packets that will have been sent once it is durable. */
  #heldPacketsOf({ driver }: ModelServer): string {
    const numbers = new Set<number>()
    const lists: string[] = []
    for (const { thenSend } of driver.saves) {
      for (const packet of thenSend) numbers.add(this.#deliveryOf(packet).number)
      lists.push([...numbers].sort().join())
    }
    return lists.join(';')
  }

  #deliveryOf(packet: Packet): Delivery {
    const key = fingerprintOfPacket(packet, this.#reductions.ignoresBookkeeping)
    return this.#deliveries.intern(key, (number) => ({ kind: 'receive', packet, number }))
  }
}
