/**
 * Checks the incarnations of a message's sender and receiver, as real connections do
 * (docs/reference/identity.md). Every message carries the incarnation of its sender's data, the
 * sender's view of the configuration, and the incarnation expected of the receiver. Messages from
 * and to an emptied server are rejected until it has been added again.
 */
import { type IncarnationClaim, isAccepted } from 'kontiki/internal/base/incarnation.js'
import {
  type Configuration,
  configuration,
  incarnationOf,
  type Message,
  makeConfiguration,
  type RaftState,
  type ServerId,
} from 'kontiki/internal/raft'
import type { SimServer } from './machine.ts'

interface IncarnationStamp {
  readonly from: IncarnationClaim
  /** The incarnation that the sender expects the receiver to have; 0 accepts any. */
  readonly expected: number
}

const unknownStamp: IncarnationStamp = {
  from: { incarnation: 0, committedConfigurationIndex: 0, isCurrentMember: false },
  expected: 0,
}

export class Identities {
  readonly #stamps = new WeakMap<Message, IncarnationStamp>()
  /** False until the first server is emptied; before that no check is needed. */
  #hasEmptiedServer = false

  /** Records that a server has lost its data and continues with an empty directory. */
  emptied(): void {
    this.#hasEmptiedServer = true
  }

  /** Attaches the sender's identity to a message that it sends. */
  stamp({ id, incarnation, state }: SimServer, message: Message): void {
    if (state === null) return
    this.#stamps.set(message, {
      from: incarnationClaimOf(id, incarnation, state),
      expected: incarnationOf(state.configuration, message.to) ?? 0,
    })
  }

  /** Whether the receiver accepts a message. */
  admits({ id, incarnation, state }: SimServer, message: Message): boolean {
    if (!this.#hasEmptiedServer || state === null) return true
    const { from, expected } = this.#stamps.get(message) ?? unknownStamp
    const us = incarnationClaimOf(id, incarnation, state)
    const wanted = incarnationOf(state.configuration, message.from) ?? 0
    return isAccepted(from, expected, us) && isAccepted(us, wanted, from)
  }

  /**
   * Returns the incarnation of `other`, as a handshake would report it to `server`. Returns null if
   * the two servers cannot connect.
   */
  connectedAs(server: SimServer, other: SimServer): number | null {
    if (server.id === other.id) return server.incarnation
    const { state } = server
    if (state === null || !other.isActive || other.state === null) return null
    const us = incarnationClaimOf(server.id, server.incarnation, state)
    const them = incarnationClaimOf(other.id, other.incarnation, other.state)
    const wanted = incarnationOf(state.configuration, other.id) ?? 0
    const expected = incarnationOf(other.state.configuration, server.id) ?? 0
    const isConnected = isAccepted(us, wanted, them) && isAccepted(them, expected, us)
    return isConnected ? other.incarnation : null
  }
}

function incarnationClaimOf(id: ServerId, incarnation: number, state: RaftState): IncarnationClaim {
  const { configurations, commitIndex } = state
  return {
    incarnation,
    committedConfigurationIndex: configurations.committedIndex(commitIndex),
    isCurrentMember: incarnationOf(configurations.newest, id) === incarnation,
  }
}

/**
 * Returns the first configuration. It has no incarnations if a server is of another implementation,
 * which cannot send one.
 */
export function initialConfigurationOf(
  initialMembers: readonly SimServer[],
  foreign: number,
): Configuration {
  const voters = initialMembers.map(({ id }) => id)
  if (foreign > 0) return configuration(voters)
  const incarnations = new Map(initialMembers.map(({ id, incarnation }) => [id, incarnation]))
  return makeConfiguration(voters, null, [], new Map(), incarnations)
}
