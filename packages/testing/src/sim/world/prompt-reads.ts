/** Sends reads of every kind in the short moments in which a wrong answer is most likely. */
import type { Entry, Milliseconds, Term } from 'kontiki/internal/consensus/raft/index.js'
import { readBarrier } from 'kontiki/internal/consensus/replica/index.js'
import { clientQueryRequest } from 'kontiki/internal/consensus/wire/index.js'
import type { SimServer } from './machine.ts'
import type { World } from './world.ts'

/** The minimum time between two reads for one reason. More reads would slow a run down. */
const readIntervalMinMs: Milliseconds = 200

export class PromptReads {
  readonly #world: World
  readonly #nextReadAt = new Map<string, Milliseconds>()
  #lastTerm: Term = 0

  constructor(world: World) {
    this.#world = world
  }

  /** Reads everywhere if a follower applies an entry first, or if an old leader may be behind. */
  applied(first: SimServer, { term }: Entry): void {
    const isAhead = first.state?.role.kind === 'follower'
    if (!isAhead && term === this.#lastTerm) return
    this.#lastTerm = term
    const [isSent] = this.#world.servers.map((server) => this.read(server, `${term} ${isAhead}`))
    if (isAhead && isSent) this.#world.marks.hit('read everywhere after a follower answered first')
  }

  /** Reads on one server, and returns true, unless it has just done so for this reason. */
  read(server: SimServer, reason: string): boolean {
    const { now } = this.#world
    if (now < (this.#nextReadAt.get(`${server.id} ${reason}`) ?? 0)) return false
    this.#nextReadAt.set(`${server.id} ${reason}`, now + readIntervalMinMs)
    server.at(now, { kind: 'input', take: () => this.#send(server) })
    return true
  }

  #send(server: SimServer): void {
    const { now, options, clients, servers } = this.#world
    if (now >= options.safetyMs || clients === null) return
    clients.ask(server, clientQueryRequest(1, 'lease', readBarrier))
    if (server.state?.role.kind !== 'leader') return
    clients.ask(server, clientQueryRequest(1, 'linearizable', readBarrier))
    for (const { id, state } of servers) {
      if (state?.role.kind !== 'follower' || state.role.leaderId === null) continue
      clients.ask(server, clientQueryRequest(1, 'linearizable', readBarrier, id, state.currentTerm))
    }
  }
}
