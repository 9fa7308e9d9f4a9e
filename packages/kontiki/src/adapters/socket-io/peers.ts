/** The other Socket.IO servers, and the requests that wait for a response from each of them. */
import { randomUUID } from 'node:crypto'
import type { MessageData } from './messages.ts'

/**
 * A peer is down if the channel has delivered this many of our own heartbeats since its last
 * message. With a clock instead, an outage or a pause of this process would remove all peers.
 */
const missedHeartbeatsMax = 4

/** Running peers have answered our first heartbeat by the time that the second one arrives. */
const discoveryHeartbeats = 2

/** The end of a request. With an error, the responses are incomplete. */
export interface Outcome {
  readonly error: Error | null
  readonly responses: readonly MessageData[]
}

interface Request {
  readonly send: (requestId: string) => Promise<unknown>
  readonly end: (error: Error | null) => void
  readonly responses: MessageData[]
  /** The peers that have not answered yet; null until the request is sent. */
  missing: Set<string> | null
}

/** A broadcast that waits for acknowledgements. */
interface Broadcast {
  /** Called for each counted peer that is removed before it has reported its number of clients. */
  readonly onAbsent: () => void
  /** The peers that Socket.IO has counted; null until the peers are known. */
  counted: Set<string> | null
  /** The peers that have reported their number of clients. */
  readonly reported: Set<string>
}

export class Peers {
  /** For each peer, the value of `#heartbeats` at its last message. */
  readonly #lastSeen = new Map<string, number>()
  readonly #requests = new Map<string, Request>()
  readonly #outcomes = new Set<Promise<Outcome>>()
  readonly #broadcasts = new Map<string | undefined, Broadcast>()
  /** The peers that read only escaped envelopes. */
  readonly #earlierReleases = new Set<string>()
  readonly #onDiscovered = new Set<() => void>()
  #heartbeats = 0
  #isDiscovered = false

  get count(): number {
    return this.#lastSeen.size
  }

  get allReadUnescaped(): boolean {
    return this.#isDiscovered && this.#earlierReleases.size === 0
  }

  /** Resolves with the number of peers as soon as they are known, or after the timeout. */
  async countWhenDiscovered(timeoutMs: number): Promise<number> {
    if (this.#isDiscovered) return this.count
    return await new Promise((resolve) => {
      const end = (): void => {
        this.#onDiscovered.delete(end)
        clearTimeout(timer)
        resolve(this.count)
      }
      const timer = setTimeout(end, timeoutMs)
      this.#onDiscovered.add(end)
    })
  }

  /**
   * Records whose acknowledgements a broadcast waits for. Socket.IO expects an exact number of
   * servers. So the response of one that is starting or leaving would cause a timeout, or would
   * take the place of another server's response.
   */
  expectAcknowledgements(
    requestId: string,
    timeoutMs: number | undefined,
    onAbsent: () => void,
  ): void {
    const counted = this.#isDiscovered ? new Set(this.#lastSeen.keys()) : null
    this.#broadcasts.set(requestId, { onAbsent, counted, reported: new Set() })
    setTimeout(() => this.#broadcasts.delete(requestId), timeoutMs).unref()
  }

  isCounted(peer: string, requestId: string | undefined): boolean {
    return (this.#broadcasts.get(requestId)?.counted ?? this.#lastSeen).has(peer)
  }

  receiveClientCount(peer: string, requestId: string | undefined): void {
    this.#broadcasts.get(requestId)?.reported.add(peer)
  }

  add(peer: string, readsUnescaped: boolean): void {
    this.#lastSeen.set(peer, this.#heartbeats)
    if (!readsUnescaped) this.#earlierReleases.add(peer)
  }

  /** Does not add the peer, because a closed server can still broadcast. */
  refresh(peer: string): void {
    if (this.#lastSeen.has(peer)) this.#lastSeen.set(peer, this.#heartbeats)
  }

  remove(peer: string): void {
    this.#lastSeen.delete(peer)
    this.#earlierReleases.delete(peer)
    for (const request of this.#requests.values()) stopWaitingFor(peer, request)
    for (const { counted, reported, onAbsent } of this.#broadcasts.values()) {
      if (!reported.has(peer) && counted?.delete(peer)) onAbsent()
    }
  }

  countOwnHeartbeat(): void {
    this.#heartbeats += 1
    for (const [peer, lastSeen] of this.#lastSeen) {
      if (this.#heartbeats - lastSeen >= missedHeartbeatsMax) this.remove(peer)
    }
    if (this.#heartbeats === discoveryHeartbeats) this.#endDiscovery()
  }

  /** Sends a request as soon as the peers are known, and collects their responses. */
  ask(send: Request['send'], timeoutMs: number): Promise<Outcome> {
    const outcome = new Promise<Outcome>((resolve) => {
      const id = randomUUID()
      const end = (error: Error | null): void => {
        this.#requests.delete(id)
        clearTimeout(timer)
        resolve({ error, responses: request.responses })
      }
      const request: Request = { send, end, responses: [], missing: null }
      const timer = setTimeout(() => end(timeoutOf(request)), timeoutMs)
      this.#requests.set(id, request)
      if (this.#isDiscovered) this.#send(id, request)
    })
    this.#outcomes.add(outcome)
    return outcome.finally(() => this.#outcomes.delete(outcome))
  }

  receiveResponse(peer: string, response: MessageData): void {
    const request = this.#requests.get(response.requestId ?? '')
    if (!request?.missing?.has(peer)) return
    if (response.problem !== undefined) {
      request.end(errorOfResponse(response))
      return
    }
    request.responses.push(response)
    if (!response.hasMore) stopWaitingFor(peer, request)
  }

  /** Resolves when the requests that are open now have ended. */
  async settled(): Promise<void> {
    await Promise.all(this.#outcomes)
  }

  /** Forgets all peers. Open and later requests end with the responses that they have. */
  close(): void {
    // A broadcast may not have reached the peers, so it must time out instead of succeeding.
    this.#broadcasts.clear()
    for (const peer of this.#lastSeen.keys()) this.remove(peer)
    if (!this.#isDiscovered) this.#endDiscovery()
  }

  #endDiscovery(): void {
    this.#isDiscovered = true
    for (const broadcast of this.#broadcasts.values()) {
      broadcast.counted = new Set(this.#lastSeen.keys())
    }
    for (const end of this.#onDiscovered) end()
    for (const [id, request] of this.#requests) this.#send(id, request)
  }

  #send(id: string, request: Request): void {
    request.missing = new Set(this.#lastSeen.keys())
    if (request.missing.size === 0) request.end(null)
    else request.send(id).catch(request.end)
  }
}

/** Returns the error for a response that has only the reason why it could not be sent. */
export function errorOfResponse({ problem, code }: MessageData): Error {
  const error = new Error(`another instance could not send its response: ${problem}`)
  return code === undefined ? error : Object.assign(error, { code })
}

function stopWaitingFor(peer: string, request: Request): void {
  if (request.missing?.delete(peer) && request.missing.size === 0) request.end(null)
}

/** Programs recognise a timeout of Socket.IO's own adapters by the start of this message. */
function timeoutOf({ missing }: Request): Error {
  const reason = missing ? `missing ${missing.size} responses` : 'the channel is not available'
  return new Error(`timeout reached: ${reason}`)
}
