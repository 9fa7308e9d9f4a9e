/** Leads a new cluster to the first state of a scope, and checks the guarantees on the way. */
import { type ServerId, serversOf } from 'kontiki/internal/consensus/raft/index.js'
import { type Action, describeAction } from './actions.ts'
import { checkCluster } from './guarantees.ts'
import { emptyHistory, type History, record } from './history.ts'
import type { Delivery, LocalState, LocalStates } from './local-states.ts'
import type { PreparationStep, ScopeDefinition } from './scope.ts'

/** Ends a step in which a faulty core exchanges messages for ever. */
const deliveriesMax = 200

export class Preparation {
  readonly servers: Map<ServerId, LocalState> = new Map()
  history: History = emptyHistory
  /** The packets that can arrive during the search. */
  readonly inNetwork: Delivery[] = []
  /** The descriptions of the actions so far. */
  readonly performed: string[] = []
  readonly #scope: ScopeDefinition
  readonly #localStates: LocalStates

  constructor(scope: ScopeDefinition, localStates: LocalStates) {
    this.#scope = scope
    this.#localStates = localStates
    for (const id of serversOf(scope.configuration).toSorted()) {
      this.servers.set(id, localStates.initial(id))
    }
  }

  run(): void {
    for (const step of this.#scope.preparation) this.#runStep(step)
  }

  #runStep({ at, action, among, delivers, staysInNetwork }: PreparationStep): void {
    const actors = action.kind === 'elapse' ? [...this.servers.keys()] : [at]
    const sent = actors.flatMap((id) => this.#perform(id, action))
    for (let next = 0; next < Math.min(sent.length, deliveriesMax); next++) {
      const delivery = sent[next] as Delivery
      const { packet } = delivery
      if (!among.includes(packet.to) || delivers?.(packet) === false) continue
      sent.push(...this.#perform(packet.to, delivery))
    }
    if (staysInNetwork) this.inNetwork.push(...sent)
  }

  /** Performs an action, and completes the disk's work. Returns the packets that were sent. */
  #perform(id: ServerId, action: Action): Delivery[] {
    this.performed.push(describeAction(id, action))
    const before = this.servers.get(id) as LocalState
    const { next, sent, grantedReads, violation } = this.#localStates.transition(before, action)
    if (violation !== null) throw violation
    this.servers.set(id, next)
    const servers = [...this.servers.values()].map(({ view }) => view)
    this.history = record(this.history, { action, server: next.view, grantedReads, servers })
    checkCluster(this.history, servers)
    if (next.view.isStoringChunk) return [...sent, ...this.#perform(id, { kind: 'storeChunk' })]
    if (next.view.isSaving) return [...sent, ...this.#perform(id, { kind: 'save' })]
    return [...sent]
  }
}
