/**
 * Saves a round trip for the calls that a follower forwards to its leader, for its own client and
 * for its workers. Each command gets a number, its ticket. The leader's commit offer
 * (raft/offers.ts) has the log index for that ticket, and the follower answers when it applies the
 * entry. The leader answers too, and the first answer counts. A query gets the follower's term,
 * which saves a round of heartbeats.
 */
import { Fifo } from '../../base/fifo.ts'
import { NumberRing } from '../../base/number-ring.ts'
import type { Random } from '../../base/random.ts'
import type { ChannelEvents, OpenChannel } from '../../consensus/client/index.ts'
import type { Entry, Receipt, Term } from '../../consensus/raft/index.ts'
import { outcomeResponse } from '../../consensus/replica/index.ts'
import type { Outcome } from '../../consensus/state-machine/index.ts'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  clientQueryRequest,
  clientRequest,
  noBacklog,
  withBacklog,
} from '../../consensus/wire/index.ts'
import type { ClusterMember } from '../member/index.ts'

interface ForwardingParts {
  readonly member: Pick<ClusterMember, 'id' | 'replica' | 'participates'>
  readonly random: Random
  readonly defer: (callback: () => void) => void
  readonly responseBytesMax: number
}

/** A forwarded command without an answer. */
interface ForwardedCommand {
  readonly kind: 'clientRequest'
  readonly requestId: number
  readonly clientId: number
  readonly ticket: number
  readonly reply: ChannelEvents['message']
}

export class Forwarding {
  readonly #parts: ForwardingParts
  readonly #forwarded = new NumberRing<ForwardedCommand>()
  /** The log indexes of forwarded commands of `#term` that are not applied yet, in log order. */
  readonly #receipts = new Fifo<Receipt>()
  #term: Term = 0
  #lastTicket: number
  #responses: [ForwardedCommand, ClientResponseMessage][] = []

  constructor(parts: ForwardingParts) {
    this.#parts = parts
    // Start at a random ticket, so that no earlier process or client has used the same ones.
    this.#lastTicket = parts.random.uint32() * 2 ** 20 + (parts.random.uint32() >>> 12)
  }

  /** Wraps `open`, so that requests on its channels are marked as forwarded by this member. */
  over(open: OpenChannel): OpenChannel {
    return (address, events) => {
      const calls = new NumberRing<ForwardedCommand>()
      const forget = (call: ForwardedCommand): void => {
        calls.delete(call.requestId)
        this.#forwarded.delete(call.ticket)
      }
      const reply = (response: ClientResponseMessage): void => {
        if (response.kind === 'clientResponse') {
          const call = calls.get(response.requestId)
          if (call === null) return
          forget(call)
        }
        events.message(response)
      }
      const closed = (error: Error | null): void => {
        for (const [, call] of calls.entries()) forget(call)
        events.closed(error)
      }
      const channel = open(address, { ...events, message: reply, closed })
      const send = (request: ClientRequestMessage): boolean => {
        if (request.kind !== 'clientRequest') return channel.send(this.#withTerm(request))
        const { kind, requestId, clientId, sequenceNum, lowestUnanswered: low, command } = request
        if (calls.get(requestId) !== null) return false
        const [origin, ticket] = [this.#parts.member.id, ++this.#lastTicket]
        const named = clientRequest(requestId, clientId, sequenceNum, low, command, origin, ticket)
        if (!channel.send(named)) return false
        const call = { kind, requestId, clientId, ticket, reply }
        calls.set(requestId, call)
        this.#forwarded.set(ticket, call)
        return true
      }
      return { send, close: () => channel.close() }
    }
  }

  /** Records the log indexes that the leader of `term` has assigned to forwarded commands. */
  offered(receipts: readonly Receipt[], term: Term): void {
    if (term !== this.#term) this.#receipts.takeAll()
    this.#term = term
    // Drop the indexes of calls that the leader has already answered.
    while (this.#receipts.first && this.#forwarded.get(this.#receipts.first.ticket) === null) {
      this.#receipts.shift()
    }
    for (const receipt of receipts) this.#receipts.push(receipt)
  }

  /** Answers the call that this entry came from, if it is a call of this member. */
  applied({ index, term }: Entry, outcome: Outcome): void {
    while ((this.#receipts.first?.index ?? Infinity) <= index) {
      const receipt = this.#receipts.shift() as Receipt
      const call = this.#forwarded.get(receipt.ticket)
      if (call === null || receipt.index !== index || term !== this.#term) continue
      // A failure may be local to this member, so let the caller wait for the leader's answer.
      if (outcome.kind === 'failed' || !this.#parts.member.participates) continue
      const { responseBytesMax } = this.#parts
      // Leave an oversized response to the leader, whose size limit applies.
      if (outcome.kind === 'applied' && outcome.response.length > responseBytesMax) continue
      const backlog = this.#parts.member.replica?.driver.charge(index, call.clientId) ?? noBacklog
      const response = withBacklog(outcomeResponse(call, outcome, index, responseBytesMax), backlog)
      // The caller may send another command, which must not reach the core during one of its steps.
      if (this.#responses.push([call, response]) === 1) this.#parts.defer(() => this.#deliver())
    }
  }

  #deliver(): void {
    const answers = this.#responses
    this.#responses = []
    for (const [call, response] of answers) call.reply(response)
  }

  #withTerm(request: ClientRequestMessage): ClientRequestMessage {
    const { id, replica, participates } = this.#parts.member
    if (request.kind !== 'clientQueryRequest') return request
    if (!participates || replica === null || replica.isStopped || replica.isSuspended)
      return request
    const { role, currentTerm } = replica.state
    if (role.kind !== 'follower' || role.leaderId === null) return request
    const { requestId, consistency, query } = request
    return clientQueryRequest(requestId, consistency, query, id, currentTerm)
  }
}
