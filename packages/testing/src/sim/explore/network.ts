/**
 * The network: each server has an inbox with every packet that was ever sent to it. Any of them may
 * arrive at any time, and stays in the inbox. This covers loss, repetition and every order.
 *
 * The reduction `answersAtOnce`: a delivery that leaves the receiver unchanged, and only produces
 * an answer, happens as soon as it is possible. No behaviour is lost. The answer need never arrive,
 * and no check reads the network, so the state with the answer can do everything that the state
 * without it can. The same holds for an answer that waits for a pending save.
 *
 * The reduction `dropsObsoletePackets` removes packets that can have no further effect: see
 * `isObsolete`.
 */
import type { Term } from 'kontiki/internal/consensus/raft/index.js'
import type { Action, Packet } from './actions.ts'
import { Interner } from './interner.ts'
import type { Delivery, LocalState, LocalStates, Transition } from './local-states.ts'
import type { Reductions, ScopeDefinition } from './scope.ts'
import type { ServerView } from './server-view.ts'

/** A server's state together with its inbox. */
export interface Endpoint {
  readonly number: number
  readonly state: LocalState
  /** In ascending order of their numbers. */
  readonly inbox: readonly Delivery[]
  /** The deliveries that the search has to try. The others have already had their effect. */
  readonly deliveries: readonly Action[]
  /** The updates computed so far, by the server's next state or the added packet. */
  readonly updates: Map<LocalState | Delivery, EndpointUpdate>
}

export interface EndpointUpdate {
  readonly endpoint: Endpoint
  /** The deliveries that a reduction has performed, and the packets that they have produced. */
  readonly delivered: readonly Delivery[]
  readonly sent: readonly Delivery[]
}

export class Network {
  readonly #localStates: LocalStates
  readonly #termMax: Term
  readonly #answersAtOnce: boolean
  readonly #dropsObsoletePackets: boolean
  readonly #endpoints = new Interner<Endpoint>()

  constructor(localStates: LocalStates, scope: ScopeDefinition, reductions: Reductions) {
    this.#localStates = localStates
    this.#termMax = scope.termMax
    this.#answersAtOnce = reductions.answersAtOnce
    this.#dropsObsoletePackets = reductions.dropsObsoletePackets && !scope.keepsObsoletePackets
  }

  withEmptyInbox(state: LocalState): Endpoint {
    return this.#intern(state, [])
  }

  /** Returns the endpoint after its server has changed to `state`. */
  withState(endpoint: Endpoint, state: LocalState): EndpointUpdate {
    let update = endpoint.updates.get(state)
    if (update === undefined) {
      update = this.#reduce(state, [], endpoint.inbox)
      endpoint.updates.set(state, update)
    }
    return update
  }

  /** Returns the endpoint after a new packet was sent to it. */
  withPacket(endpoint: Endpoint, delivery: Delivery): EndpointUpdate {
    let update = endpoint.updates.get(delivery)
    if (update === undefined) {
      update = this.#reduce(endpoint.state, endpoint.inbox, [delivery])
      endpoint.updates.set(delivery, update)
    }
    return update
  }

  /** Applies both reductions to the packets in `untried`, and adds the rest of them to `kept`. */
  #reduce(
    first: LocalState,
    kept: readonly Delivery[],
    untried: readonly Delivery[],
  ): EndpointUpdate {
    let state = first
    const inbox = [...kept]
    const delivered: Delivery[] = []
    const sent: Delivery[] = []
    for (const delivery of untried) {
      const transition = this.#localStates.transition(state, delivery)
      const isHarmless = onlyAnswers(state, transition)
      // A packet is dropped only after the core has shown that it does not react to it.
      const isDropped =
        isHarmless &&
        this.#dropsObsoletePackets &&
        isObsolete(delivery.packet, state.view, this.#termMax)
      if (!isDropped) inbox.push(delivery)
      const isDelivered = isDropped || (isHarmless && this.#answersAtOnce)
      if (!isDelivered || hasNoEffect(state, transition)) continue
      state = transition.next
      delivered.push(delivery)
      sent.push(...transition.sent)
    }
    inbox.sort((a, b) => a.number - b.number)
    return { endpoint: this.#intern(state, inbox), delivered, sent }
  }

  #intern(state: LocalState, inbox: readonly Delivery[]): Endpoint {
    const key = `${state.number}:${inbox.map(({ number }) => number).join()}`
    return this.#endpoints.intern(key, (number) => {
      const changesServer = (delivery: Delivery): boolean =>
        !onlyAnswers(state, this.#localStates.transition(state, delivery))
      const deliveries = this.#answersAtOnce ? inbox.filter(changesServer) : inbox
      return { number, state, inbox, deliveries, updates: new Map() }
    })
  }
}

/** Whether a transition at most sends packets, now or after a pending save. */
function onlyAnswers(state: LocalState, { next, grantedReads, violation }: Transition): boolean {
  return next.fingerprint === state.fingerprint && grantedReads.length === 0 && violation === null
}

export function hasNoEffect(state: LocalState, transition: Transition): boolean {
  return transition.next === state && transition.sent.length === 0 && onlyAnswers(state, transition)
}

/**
 * Whether a packet that does not change its receiver now will never change it, nor get a new
 * answer. The argument needs a durable term that never decreases. So a scope that replaces a data
 * directory sets `keepsObsoletePackets`.
 *
 * - A response of an earlier term is ignored for ever.
 * - A response of the current term needs a candidate or a leader. A follower becomes neither
 *   within its term, and a leader does not become a candidate.
 * - A request of an earlier term is refused with the receiver's term. In the last term of the
 *   scope, that answer is final. It is sent before the request is dropped.
 * - No pre-vote can succeed in the last term of the scope.
 */
function isObsolete(packet: Packet, receiver: ServerView, termMax: Term): boolean {
  const { role, disk, isSaving } = receiver
  if (packet.term > disk.currentTerm || packet.kind === 'forwardedQuery') return false
  const isStale = packet.term < disk.currentTerm
  const isLastTerm = disk.currentTerm === termMax
  // A crash would lose an answer that waits for a save.
  const answerIsFinal = isLastTerm && !isSaving
  switch (packet.kind) {
    case 'requestVoteResponse':
      return isStale || !packet.voteGranted || role === 'follower' || role === 'leader'
    case 'appendEntriesResponse':
    case 'installSnapshotResponse':
      return isStale || role === 'follower'
    case 'readIndexResponse':
    case 'timeoutNowRequest':
      return isStale
    case 'preVoteResponse':
      return isLastTerm
    case 'preVoteRequest':
      return answerIsFinal
    default:
      return isStale && answerIsFinal
  }
}
