/** The phases of a member, which decide whether it participates in Raft, and their transitions. */
import { assert } from '../../base/assert.ts'
import { type Configuration, emptyConfiguration } from '../../consensus/raft/index.ts'
import type { Replica } from '../../consensus/replica/index.ts'

type Phase =
  /** The server has no cluster yet, and does not wait to join one. */
  | { readonly kind: 'waiting' }
  /** The log is loaded, and the replica is not started yet. */
  | { readonly kind: 'loaded'; readonly replica: Replica }
  | { readonly kind: 'running'; readonly replica: Replica }
  /** The directory is stale. The replica neither sends nor receives messages. */
  | { readonly kind: 'outdated'; readonly replica: Replica }
  /** Files are damaged or being replaced. `members` is the last known configuration. */
  | { readonly kind: 'damaged'; readonly members: Configuration }
  | { readonly kind: 'closed'; readonly replica: Replica | null }

const transitions: Readonly<Record<Phase['kind'], readonly Phase['kind'][]>> = {
  waiting: ['loaded', 'damaged', 'closed'],
  loaded: ['running', 'damaged', 'closed'],
  running: ['outdated', 'damaged', 'closed'],
  outdated: ['running', 'damaged', 'closed'],
  damaged: ['loaded', 'closed'],
  closed: [],
}

export class MemberPhase {
  #current: Phase = { kind: 'waiting' }

  get current(): Phase {
    return this.#current
  }

  enter(next: Phase): void {
    const { kind } = this.#current
    assert(transitions[kind].includes(next.kind), `a ${kind} member may become ${next.kind}`)
    if (next.kind === 'outdated' || next.kind === 'damaged') this.replica?.catchUp.lostData()
    this.#current = next
  }

  /** Enters another phase with the same replica, and returns that replica. */
  continueAs(kind: 'running' | 'outdated'): Replica {
    const { replica } = this
    assert(replica !== null, `a ${kind} member has a replica`)
    this.enter({ kind, replica })
    return replica
  }

  get replica(): Replica | null {
    return 'replica' in this.#current ? this.#current.replica : null
  }

  /** The newest configuration of the replica; an empty one without a replica. */
  get configuration(): Configuration {
    return this.replica?.state.configuration ?? emptyConfiguration
  }

  /** Whether the replica's messages are sent and received. */
  get participates(): boolean {
    return this.#current.kind === 'running'
  }

  get isClosed(): boolean {
    return this.#current.kind === 'closed'
  }
}
