/**
 * Checks the incarnations of a message's sender and receiver, as real connections do
 * (docs/operations/membership.md). Every message carries the incarnation of its sender's data, the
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
} from 'kontiki/internal/consensus/raft/index.js'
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
  stamp(server: SimServer, message: Message): void {
    if (server.isUp) this.#stamps.set(message, stampOf(server, message.to))
  }

  /** Whether the receiver accepts a message. */
  admits(server: SimServer, message: Message): boolean {
    if (!this.#hasEmptiedServer || !server.isUp) return true
    return acceptEachOther(this.#stamps.get(message) ?? unknownStamp, stampOf(server, message.from))
  }

  /** Returns the incarnation that a handshake with `other` reports; null if the handshake fails. */
  connectedAs(server: SimServer, other: SimServer): number | null {
    if (server.id === other.id) return server.incarnation
    if (!server.isUp || !other.isActive) return null
    const isConnected = acceptEachOther(stampOf(server, other.id), stampOf(other, server.id))
    return isConnected ? other.incarnation : null
  }
}

function acceptEachOther(a: IncarnationStamp, b: IncarnationStamp): boolean {
  return isAccepted(a.from, a.expected, b.from) && isAccepted(b.from, b.expected, a.from)
}

function stampOf({ id, incarnation, state }: SimServer, to: ServerId): IncarnationStamp {
  const { configuration, configurations, commitIndex } = state as RaftState
  const committedConfigurationIndex = configurations.committedIndex(commitIndex)
  const isCurrentMember = incarnationOf(configurations.newest, id) === incarnation
  const expected = incarnationOf(configuration, to) ?? 0
  return { from: { incarnation, committedConfigurationIndex, isCurrentMember }, expected }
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
