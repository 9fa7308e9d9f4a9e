/**
 * Answers the client RPCs of Figure 6.1 for the course server. Each request and each response is
 * one datagram, and a response is sent to the address from which the request came. UDP may lose and
 * repeat datagrams. A client without an answer sends the same request again, which has no effect
 * while the first one is in progress.
 */
import type { Entry, RaftState } from 'kontiki/internal/consensus/raft/index.js'
import {
  failure,
  type GivenServiceOptions,
  type Replica,
} from 'kontiki/internal/consensus/replica/index.js'
import {
  type ClientMessage,
  type ClientRequestMessage,
  type ClientResponseMessage,
  encodeClientMessage,
  type Failure,
  isText,
  responseTo,
} from 'kontiki/internal/consensus/wire/index.js'
import type { CourseCounters } from './console.ts'

/** Maximum size of a response datagram without the response's bytes: tags, lengths and numbers. */
const responseOverheadMax = 32

/** Options of the service for clients, if responses are datagrams of at most this size. */
export function deskOptions(datagramBytesMax: number): GivenServiceOptions {
  return {
    responseBytesMax: datagramBytesMax - responseOverheadMax,
    // Exactly as in Figure 6.1. Besides, a leader of another implementation could not be asked.
    followerReads: false,
  }
}

interface ClientDeskParts {
  readonly replica: Pick<Replica, 'handleClient' | 'state'>
  /** This server's status, as JSON. */
  readonly status: () => string
  /** Sends a datagram to a client. */
  readonly send: (client: string, bytes: Uint8Array) => void
  /** The maximum size of a response datagram. */
  readonly datagramBytesMax: number
  readonly counters: CourseCounters
}

export class ClientDesk {
  readonly #parts: ClientDeskParts
  /** Requests without an answer, by client and number. The service limits how many there are. */
  readonly #underWay = new Set<string>()
  /** True if a session entry is committed; see {@link #sessionsProblem}. */
  #hasSessions = false

  constructor(parts: ClientDeskParts) {
    this.#parts = parts
  }

  /** Handles a message from `client`, or from another server if `client` is null. */
  receive(message: ClientMessage, client: string | null): void {
    const { counters } = this.#parts
    if ('status' in message || client === null) {
      counters.clientMessagesUnexpected += 1
      return
    }
    // A request without an id is recognized by its content.
    const id = message.requestId || encodeClientMessage(message).join()
    const key = `${client} ${message.kind} ${id}`
    if (this.#underWay.has(key)) {
      counters.clientRequestsRepeated += 1
      return
    }
    counters.clientRequests += 1
    this.#underWay.add(key)
    const reply = (response: ClientResponseMessage): void => {
      if (this.#underWay.delete(key)) this.#answer(response, message, client)
    }
    const problem = this.#problemWith(message)
    if (problem !== null) reply(responseTo(message, problem))
    else if (message.kind !== 'statusRequest') this.#parts.replica.handleClient(message, reply)
    else reply(responseTo(message, { json: this.#parts.status() }))
  }

  applied({ kind }: Entry): void {
    if (kind === 'session') this.#hasSessions = true
  }

  /**
   * Drops all waiting requests without a reply, because the server is suspended or closed. A client
   * without an answer tries another server.
   */
  forget(): void {
    this.#underWay.clear()
  }

  #answer(response: ClientResponseMessage, request: ClientRequestMessage, client: string): void {
    const { counters, datagramBytesMax, send } = this.#parts
    counters.clientResponses += 1
    let bytes = encodeClientMessage(response)
    if (bytes.length > datagramBytesMax) {
      // The status of many servers, or a long explanation. Other responses were checked before.
      const status = response.status === 'ok' ? 'tooLarge' : response.status
      const why = `the answer has ${bytes.length} bytes; the limit is ${datagramBytesMax}`
      bytes = encodeClientMessage(responseTo(request, failure(status, why)))
    }
    send(client, bytes)
  }

  #problemWith(request: ClientRequestMessage): Failure | null {
    const { state } = this.#parts.replica
    if (request.kind === 'adminRequest' || request.kind === 'readSnapshotRequest') {
      return failure('badRequest', 'this server takes no administrative requests')
    }
    // A server that does not lead first redirects the client to the leader.
    if (state.role.kind !== 'leader') return null
    switch (request.kind) {
      case 'registerClientRequest':
      case 'keepAliveRequest':
      case 'closeSessionRequest':
        return this.#sessionsProblem(state)
      case 'clientRequest':
        if (request.clientId !== 0) return this.#sessionsProblem(state)
        return isText(request.command)
          ? null
          : failure('badRequest', 'a command without a session must be text, and must not be empty')
      default:
        return null
    }
  }

  /**
   * Returns why sessions are not available yet; null if they are. A server that only implements
   * Listing 1 treats a session entry as a no-op, and would replicate it as one. Sessions therefore
   * start only after every other server has echoed a request id, which shows that it is a Kontiki
   * server. Once a session entry is committed, this was the case, and servers may fail as usual.
   */
  #sessionsProblem({ role }: RaftState): Failure | null {
    if (this.#hasSessions || role.kind !== 'leader') return null
    const others = [...role.peers.values()].filter(({ echoes }) => echoes !== true)
    if (others.length === 0) return null
    const names = others.map(({ id }) => id).join(', ')
    return failure(
      'unavailable',
      `sessions are not available until these servers have answered: ${names}`,
    )
  }
}
