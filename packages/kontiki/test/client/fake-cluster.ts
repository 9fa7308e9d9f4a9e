/**
 * Simulated servers that always agree: they share one state with sessions as in §6.3, and a test
 * chooses the leader. The leader executes a command as soon as it receives it.
 */
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import {
  type ClientRequestMessage,
  clientQueryResponse,
  clientResponse,
  type Failure,
  type LeaderHint,
  responseTo,
} from '../../src/consensus/wire/index.ts'
import type { FakeServer, Respond, World } from './world.ts'

interface FakeSession {
  lowestUnanswered: number
  readonly responses: Map<number, Uint8Array>
}

export class FakeCluster {
  readonly servers: FakeServer[]
  leader: FakeServer | null
  /** In the order of their execution. */
  readonly executed: string[] = []
  readonly sessions = new Map<number, FakeSession>()
  #index = 0
  /** The leader's answer before it handles a request. Null to handle it. */
  refuse: (message: ClientRequestMessage) => Failure['status'] | null = () => null
  /** Whether an answer is sent. */
  answers: (message: ClientRequestMessage) => boolean = () => true
  /** Called before a request is executed. */
  before: (message: ClientRequestMessage, server: FakeServer) => void = () => {}

  constructor(world: World, addresses: readonly string[]) {
    this.servers = addresses.map((address) => world.server(address))
    this.leader = this.servers[0] ?? null
    for (const server of this.servers) {
      server.handle = (message, respond) => this.#handle(server, message, respond)
    }
  }

  times(command: string): number {
    return this.executed.filter((executed) => executed === command).length
  }

  expireSessions(): void {
    this.sessions.clear()
  }

  hint(): LeaderHint | null {
    const { leader } = this
    return leader === null ? null : { id: `id-${leader.address}`, address: leader.address }
  }

  #handle(server: FakeServer, message: ClientRequestMessage, respond: Respond): void {
    this.before(message, server)
    if (message.kind === 'statusRequest') {
      respond(responseTo(message, { json: `{"address":"${server.address}"}` }))
      return
    }
    const isStale = message.kind === 'clientQueryRequest' && message.consistency === 'stale'
    if (server !== this.leader && !isStale) {
      respond(responseTo(message, { status: 'notLeader', leaderHint: this.hint() }))
      return
    }
    const status = this.refuse(message)
    if (status !== null) {
      respond(responseTo(message, { status, leaderHint: this.hint() }))
      return
    }
    const response = this.#execute(message)
    if (this.answers(message)) respond(response)
  }

  #execute(message: ClientRequestMessage): Parameters<Respond>[0] {
    const { requestId } = message
    switch (message.kind) {
      case 'registerClientRequest': {
        const clientId = ++this.#index
        this.sessions.set(clientId, { lowestUnanswered: 1, responses: new Map() })
        return responseTo(message, { clientId })
      }
      case 'keepAliveRequest': {
        const isKnown = this.sessions.has(message.clientId)
        return responseTo(message, isKnown ? {} : { status: 'sessionExpired' })
      }
      case 'closeSessionRequest':
        this.sessions.delete(message.clientId)
        return responseTo(message, {})
      case 'clientQueryRequest': {
        const answer = utf8Encode(`${utf8Decode(message.query)}:${this.executed.length}`)
        return clientQueryResponse(requestId, 'ok', answer, this.#index)
      }
      case 'clientRequest':
        return this.#command(message)
      default:
        throw new Error(`a client of this test sends no ${message.kind}`)
    }
  }

  #command(message: ClientRequestMessage & { kind: 'clientRequest' }): Parameters<Respond>[0] {
    const { requestId, clientId, sequenceNum, lowestUnanswered, command } = message
    if (clientId === 0) {
      return clientResponse(requestId, 'ok', this.#run(command), this.#index)
    }
    const session = this.sessions.get(clientId)
    if (session === undefined || sequenceNum < session.lowestUnanswered) {
      return responseTo(message, { status: 'sessionExpired' })
    }
    session.lowestUnanswered = Math.max(session.lowestUnanswered, lowestUnanswered)
    for (const number of session.responses.keys()) {
      if (number < session.lowestUnanswered) session.responses.delete(number)
    }
    const stored = session.responses.get(sequenceNum) ?? this.#run(command)
    session.responses.set(sequenceNum, stored)
    return clientResponse(requestId, 'ok', stored, this.#index)
  }

  #run(command: Uint8Array): Uint8Array {
    const text = utf8Decode(command) ?? ''
    this.executed.push(text)
    this.#index += 1
    return utf8Encode(`did ${text}`)
  }
}
