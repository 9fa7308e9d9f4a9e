/** The states of the whole cluster within a scope, and the steps between them. */
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { Action } from './actions.ts'
import { agreedIndex } from './definitions.ts'
import { Fingerprint, Fingerprints } from './fingerprints.ts'
import { checkCluster } from './guarantees.ts'
import { type History, record } from './history.ts'
import { Interner } from './interner.ts'
import { type Delivery, LocalStates, type Numbered, type Transition } from './local-states.ts'
import { type Endpoint, type EndpointUpdate, hasNoEffect, Network } from './network.ts'
import { Preparation } from './preparation.ts'
import type { Milestone, Reductions, ScopeDefinition, ScopeEvent } from './scope.ts'
import { fingerprintOf } from './server-fingerprint.ts'
import type { ServerView } from './server-view.ts'

export interface ClusterState {
  /** The servers with their inboxes, in the order of their ids. */
  readonly endpoints: readonly Endpoint[]
  /** For each sequence of events in the scope, how many have happened. */
  readonly progress: readonly number[]
  readonly history: Numbered<History>
}

export interface Step {
  /** The position of the acting server among the endpoints. */
  readonly at: number
  readonly action: Action
  /** The sequence of events that this step advances; null if it advances none. */
  readonly sequence: number | null
}

interface EventStep extends Step {
  readonly when: ScopeEvent['when']
}

/** Receives the deliveries that a reduction performs as a part of a step. */
type DeliveryListener = (delivery: Delivery) => void

const save: Action = { kind: 'save' }
const storeChunk: Action = { kind: 'storeChunk' }

export class StateSpace {
  readonly ids: readonly ServerId[]
  readonly localStates: LocalStates
  readonly preparation: Preparation
  /** What the steps so far have reached. */
  readonly milestones: Set<Milestone> = new Set()
  onReducedDelivery: DeliveryListener | null = null
  readonly #scope: ScopeDefinition
  readonly #network: Network
  readonly #histories = new Interner<Numbered<History>>()
  /** The combinations of a history and the servers' views that have passed `checkCluster`. */
  readonly #checked = new Fingerprints()
  /** By sequence and position: the steps by which that event can happen. */
  readonly #eventSteps: readonly (readonly EventStep[])[][]
  readonly #repeatedSteps: readonly EventStep[]

  constructor(scope: ScopeDefinition, reductions: Reductions) {
    this.#scope = scope
    this.localStates = new LocalStates(scope, reductions)
    this.#network = new Network(this.localStates, scope, reductions)
    this.preparation = new Preparation(scope, this.localStates)
    this.ids = [...this.preparation.servers.keys()]
    this.#eventSteps = scope.events.map((events, sequence) =>
      events.map((event) => this.#stepsOfEvent(event, sequence)),
    )
    const repeated = scope.repeatedEvents ?? []
    this.#repeatedSteps = repeated.flatMap((event) => this.#stepsOfEvent(event, null))
  }

  #stepsOfEvent({ at, action, when }: ScopeEvent, sequence: number | null): EventStep[] {
    return at.map((id) => ({
      at: this.ids.indexOf(id),
      action: typeof action === 'function' ? action(id) : action,
      sequence,
      when,
    }))
  }

  /** Runs the scope's preparation, and returns the first state. Call it once. */
  prepare(): ClusterState {
    this.preparation.run()
    const { servers, inNetwork, history } = this.preparation
    const endpoints = [...servers.values()].map((state) => this.#network.withEmptyInbox(state))
    this.#send(endpoints, inNetwork)
    const progress = this.#scope.events.map(() => 0)
    return { endpoints, progress, history: this.#internHistory(history) }
  }

  /** Returns the steps that are possible in a state. */
  stepsFrom({ endpoints, progress }: ClusterState): Step[] {
    const steps: Step[] = []
    for (const [at, { state, deliveries }] of endpoints.entries()) {
      if (state.view.isSaving) steps.push({ at, action: save, sequence: null })
      if (state.view.isStoringChunk) steps.push({ at, action: storeChunk, sequence: null })
      for (const action of deliveries) steps.push({ at, action, sequence: null })
    }
    const addEvent = (step: EventStep): void => {
      if (step.when?.((endpoints[step.at] as Endpoint).state.view) !== false) steps.push(step)
    }
    this.#repeatedSteps.forEach(addEvent)
    for (const [sequence, position] of progress.entries()) {
      this.#eventSteps[sequence]?.[position]?.forEach(addEvent)
    }
    return steps
  }

  /**
   * Returns the state after a step; null if the step has no effect or leaves the scope. Throws a
   * `Violation` if the step or the new state breaks a guarantee.
   */
  after(before: ClusterState, { at, action, sequence }: Step): ClusterState | null {
    const { state } = before.endpoints[at] as Endpoint
    const transition = this.localStates.transition(state, action)
    const isOutside = transition.next.view.currentTerm > this.#scope.termMax
    if (isOutside || hasNoEffect(state, transition)) return null

    const endpoints = before.endpoints.slice()
    if (action.kind === 'elapse') this.#performOnAll(endpoints, action)
    else this.#send(endpoints, this.#perform(endpoints, at, transition))

    const history = this.#observe(before, endpoints, { at, action, sequence }, transition)
    if (sequence === null) return { endpoints, progress: before.progress, history }
    const progress = before.progress.with(sequence, (before.progress[sequence] as number) + 1)
    return { endpoints, progress, history }
  }

  #performOnAll(endpoints: Endpoint[], action: Action): void {
    const sent = endpoints.flatMap(({ state }, at) =>
      this.#perform(endpoints, at, this.localStates.transition(state, action)),
    )
    this.#send(endpoints, sent)
  }

  /** Moves one server to its next state. Returns the packets that it sends. */
  #perform(endpoints: Endpoint[], at: number, transition: Transition): readonly Delivery[] {
    if (transition.violation !== null) throw transition.violation
    const update = this.#network.withState(endpoints[at] as Endpoint, transition.next)
    this.#update(endpoints, at, update)
    return update.sent.length === 0 ? transition.sent : [...transition.sent, ...update.sent]
  }

  #send(endpoints: Endpoint[], sent: readonly Delivery[]): void {
    for (const delivery of sent) {
      const at = this.ids.indexOf(delivery.packet.to)
      const receiver = endpoints[at] as Endpoint
      if (receiver.inbox.includes(delivery) || this.#scope.loses?.(delivery.packet)) continue
      const update = this.#network.withPacket(receiver, delivery)
      this.#update(endpoints, at, update)
      this.#send(endpoints, update.sent)
    }
  }

  #update(endpoints: Endpoint[], at: number, { endpoint, delivered }: EndpointUpdate): void {
    endpoints[at] = endpoint
    if (this.onReducedDelivery !== null) delivered.forEach(this.onReducedDelivery)
  }

  /** Checks the guarantees after a step, and returns the history that includes the step. */
  #observe(
    before: ClusterState,
    endpoints: readonly Endpoint[],
    { at, action }: Step,
    { next, grantedReads }: Transition,
  ): Numbered<History> {
    const servers = endpoints.map(({ state }) => state.view)
    const recorded = record(before.history, { action, server: next.view, grantedReads, servers })
    const history = recorded === before.history ? before.history : this.#internHistory(recorded)
    if (grantedReads.length > 0) this.milestones.add('read')

    const print = new Fingerprint()
    print.mix(history.number)
    for (const { number } of servers) print.mix(number)
    print.end()
    if (this.#checked.has(print.high, print.low)) return history
    checkCluster(history, servers)
    this.#checked.add(print.high, print.low)
    const { view } = (before.endpoints[at] as Endpoint).state
    this.#recordMilestones(before.history, action, view, next.view)
    return history
  }

  #recordMilestones(history: History, action: Action, before: ServerView, after: ServerView): void {
    const { milestones } = this
    if (before.role !== 'leader' && after.role === 'leader') milestones.add('election')
    for (const { kind } of after.log.slice(history.committed.length, after.commitIndex)) {
      milestones.add('commit')
      if (kind === 'configuration') milestones.add('commit of a configuration')
      if (before.role === 'follower' && after.role === 'follower') {
        milestones.add('commit by a follower')
      }
    }
    if (action.kind === 'receive' && agreedIndex(before.log, after.log) < before.log.length) {
      milestones.add('truncation')
    }
    const coveredIndex = ({ disk }: ServerView): number => disk.snapshot?.lastIndex ?? 0
    if (action.kind !== 'snapshot' && coveredIndex(after) > coveredIndex(before)) {
      milestones.add('snapshot installation')
    }
  }

  #internHistory(history: History): Numbered<History> {
    const { leaders, committed, commitTerms, openReads } = history
    const content = [Object.entries(leaders), committed, commitTerms, Object.entries(openReads)]
    return this.#histories.intern(fingerprintOf(content), (number) => ({ ...history, number }))
  }
}
