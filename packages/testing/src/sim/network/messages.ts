/**
 * The simulated network between servers. It delays, loses, repeats and reorders messages as
 * configured. Single links can be cut, which loses messages, or clogged, which holds them back.
 * Messages are never changed, as the port promises. They are never inspected either, so any
 * protocol can use this network.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Message, Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { places } from './topology.ts'

export interface NetworkOptions {
  readonly delay: 'even' | 'exponential' | 'twoWays'
  readonly delayMinMs: Milliseconds
  /** Mean delay above the minimum. */
  readonly delayMeanMs: Milliseconds
  readonly lossChance: number
  /** Chance that a message is repeated. Each copy has its own delay. */
  readonly repeatChance: number
  /**
   * Chance that a message is delayed by up to `detourMaxMs` more, so that later ones overtake it.
   */
  readonly detourChance: number
  readonly detourMaxMs: Milliseconds
  /** Chance that entries are dropped from an AppendEntries request; see `RequestShortener`. */
  readonly shortChance: number
}

/** A network without delays and faults. */
export const faultless: NetworkOptions = {
  delay: 'even',
  delayMinMs: 0,
  delayMeanMs: 0,
  lossChance: 0,
  repeatChance: 0,
  detourChance: 0,
  detourMaxMs: 0,
  shortChance: 0,
}

/** A link from one server to another, by their indexes in the list of servers. */
export interface Link {
  readonly from: number
  readonly to: number
}

/** What happened to a message when it was sent. */
export type SendOutcome = 'sent' | 'lost' | 'cut' | 'held'

/** Delivers `message` to server `to` after a delay. */
type Deliver<M> = (to: number, message: M, delayMs: Milliseconds) => void

class LinkState<M> {
  /** The number of active cuts, which drop messages, and clogs, which hold them. */
  cuts = 0
  clogs = 0
  readonly held: M[] = []
  lagMs: Milliseconds = 0
  /** Whether the link works without faults for the rest of the run. */
  isHealed = false
}

export class SimNetwork<M = Message> {
  readonly #options: NetworkOptions
  readonly #random: Random
  readonly #deliver: Deliver<M>
  readonly #links: readonly LinkState<M>[][]
  /**
   * Index of the first server that supports only the course's basic messages (Listing 1). Messages
   * from and to such servers are not repeated: their answers are indistinguishable, so a duplicate
   * would be counted wrongly (course-peer.ts).
   */
  readonly #firstForeignServer: number
  repeated = 0
  detours = 0

  constructor(
    servers: number,
    options: NetworkOptions,
    random: Random,
    firstForeign: number,
    deliver: Deliver<M>,
  ) {
    this.#options = options
    this.#random = random
    this.#deliver = deliver
    this.#firstForeignServer = firstForeign
    this.#links = places(servers).map(() => places(servers).map(() => new LinkState<M>()))
  }

  send(from: number, to: number, message: M): SendOutcome {
    const link = this.#stateOf({ from, to })
    if (this.isCut(from, to)) return 'cut'
    if (link.isHealed) {
      this.#deliver(to, message, this.#drawFaultlessDelay())
      return 'sent'
    }
    const random = this.#random
    const { lossChance, repeatChance } = this.#options
    if (lossChance > 0 && random.chance(lossChance)) return 'lost'
    if (link.clogs !== 0) {
      link.held.push(message)
      return 'held'
    }
    this.#deliver(to, message, this.#drawDelay() + link.lagMs)
    const mayRepeat = from < this.#firstForeignServer && to < this.#firstForeignServer
    if (repeatChance > 0 && mayRepeat && random.chance(repeatChance)) {
      this.repeated += 1
      this.#deliver(to, message, this.#drawDelay())
    }
    return 'sent'
  }

  isCalm(from: number, to: number): boolean {
    return this.#stateOf({ from, to }).isHealed
  }

  isCut(from: number, to: number): boolean {
    return !this.isCalm(from, to) && this.#stateOf({ from, to }).cuts !== 0
  }

  cut(links: readonly Link[]): void {
    for (const link of links) this.#stateOf(link).cuts += 1
  }

  mend(links: readonly Link[]): void {
    for (const link of links) this.#stateOf(link).cuts -= 1
  }

  /** Delays the messages of a link by this much more than usual. */
  lag(link: Link, ms: Milliseconds): void {
    this.#stateOf(link).lagMs = ms
  }

  clog(links: readonly Link[]): void {
    for (const link of links) this.#stateOf(link).clogs += 1
  }

  /** Removes a clog. The messages held back are delivered, each with its own delay. */
  unclog(links: readonly Link[]): void {
    for (const link of links) {
      const state = this.#stateOf(link)
      if (--state.clogs !== 0) continue
      for (const message of state.held.splice(0)) this.#deliver(link.to, message, this.#drawDelay())
    }
  }

  /** Removes all faults of these links for the rest of the run. */
  calm(links: readonly Link[]): void {
    for (const link of links) {
      const state = this.#stateOf(link)
      state.isHealed = true
      for (const one of state.held.splice(0))
        this.#deliver(link.to, one, this.#drawFaultlessDelay())
    }
  }

  #stateOf({ from, to }: Link): LinkState<M> {
    return this.#links[from]?.[to] as LinkState<M>
  }

  #drawFaultlessDelay(): Milliseconds {
    return this.#random.between(0.1, 2)
  }

  #drawDelay(): Milliseconds {
    const random = this.#random
    const { delay, delayMinMs, delayMeanMs, detourChance, detourMaxMs } = this.#options
    let ms = delayMinMs
    if (delay === 'exponential') ms -= delayMeanMs * Math.log(1 - random.float())
    else if (delay === 'even') ms += random.float() * 2 * delayMeanMs
    // The mode `twoWays`: one message in ten takes a much longer path.
    else ms += random.float() * delayMeanMs * (random.chance(0.1) ? 11 : 0.9)
    if (detourChance > 0 && random.chance(detourChance)) {
      this.detours += 1
      ms += random.float() * detourMaxMs
    }
    return ms
  }
}

/**
 * Removes entries from some requests, as if a leader had sent fewer.
 *
 * Kontiki's leaders send as many entries as they can, but a follower must work with any leader. The
 * real leader does not know that its request was shortened, so it must not receive the success
 * response.
 */
export class RequestShortener {
  readonly #shortenChance: number
  readonly #random: Random
  /** Shortened requests, by leader, peer, term and request id. */
  readonly #shortenedRequests = new Set<string>()
  count = 0

  constructor(chance: number, random: Random) {
    this.#shortenChance = chance
    this.#random = random
  }

  /** Returns the request to send: usually `message` itself, sometimes with fewer entries. */
  shorten(message: Message): Message {
    if (message.kind !== 'appendEntriesRequest' || message.entries.length === 0) return message
    const { from, to, term, requestId } = message
    // Never shorten a request without an id, because its response could not be recognized.
    if (requestId === 0) return message
    if (this.#shortenChance === 0 || !this.#random.chance(this.#shortenChance)) return message
    this.count += 1
    this.#shortenedRequests.add(`${from} ${to} ${term} ${requestId}`)
    const entries = message.entries.slice(0, this.#random.integer(0, message.entries.length - 1))
    return { ...message, entries }
  }

  /** Whether the message is the success response to a shortened request. */
  isAnsweredBy(message: Message): boolean {
    if (this.#shortenedRequests.size === 0) return false
    if (message.kind !== 'appendEntriesResponse' || !message.success) return false
    const { from, to, term, requestId } = message
    return this.#shortenedRequests.has(`${to} ${from} ${term} ${requestId}`)
  }
}
