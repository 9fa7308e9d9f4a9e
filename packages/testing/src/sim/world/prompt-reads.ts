/**
 * Sends reads of every kind to every server at the moment when the first server applies a write.
 * The other servers learn of that write a moment later, and clients rarely read in between.
 */
import type { Entry, Milliseconds, Term } from 'kontiki/internal/raft'
import { readBarrier } from 'kontiki/internal/replica'
import { type ClientRequestMessage, clientQueryRequest } from 'kontiki/internal/wire'
import type { SimServer } from './machine.ts'
import type { World } from './world.ts'

/** Passes a request to a running server, and checks its response. */
type SendRequest = (server: SimServer, request: ClientRequestMessage) => void

/** The minimum time between two sets of reads. More frequent ones would slow a run down. */
const readIntervalMinMs: Milliseconds = 200

export class ReadsAfterApply {
  readonly #world: World
  readonly #sendRequest: SendRequest
  #lastReadTerm: Term = 0
  #lastReadAt: Milliseconds = -Infinity

  constructor(world: World, ask: SendRequest) {
    this.#world = world
    this.#sendRequest = ask
  }

  /**
   * Called for the first server that applies an entry. Sends reads if that server is a follower,
   * and so ahead of its leader (at most once per `readIntervalMinMs`), or if the term is new, so
   * that an old leader may be behind.
   */
  applied(first: SimServer, { term }: Entry): void {
    const { now, options, servers, marks } = this.#world
    const isAhead =
      first.state?.role.kind === 'follower' && now >= this.#lastReadAt + readIntervalMinMs
    if (now >= options.safetyMs || (!isAhead && term === this.#lastReadTerm)) return
    this.#lastReadTerm = term
    this.#lastReadAt = now
    if (isAhead) marks.hit('read everywhere after a follower answered first')
    for (const server of servers) server.at(now, { kind: 'input', take: () => this.#read(server) })
  }

  #read(server: SimServer): void {
    // Skip a read that a pause has delayed beyond the safety phase.
    if (this.#world.now >= this.#world.options.safetyMs) return
    this.#sendRequest(server, clientQueryRequest(1, 'lease', readBarrier))
    if (server.state?.role.kind !== 'leader') return
    this.#sendRequest(server, clientQueryRequest(1, 'linearizable', readBarrier))
    for (const { id, state } of this.#world.servers) {
      if (state?.role.kind !== 'follower' || state.role.leaderId === null) continue
      this.#sendRequest(
        server,
        clientQueryRequest(1, 'linearizable', readBarrier, id, state.currentTerm),
      )
    }
  }
}
