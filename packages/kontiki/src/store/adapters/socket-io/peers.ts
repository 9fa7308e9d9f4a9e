/**
 * The other Socket.IO servers, and the requests that wait for a response from each of them.
 *
 * A silent peer may have crashed, or may only be paused. So a call waits for it until the call's
 * own timeout, and then continues without it. A call does not wait for a peer that has already been
 * silent for that long, or whose process has exited.
 */
import { randomUUID } from 'node:crypto'
import type { MessageData } from './messages.ts'
import { hasExited } from './processes.ts'

/**
 * A peer is silent if the channel has delivered this many of our own heartbeats since its last
 * message. With a clock instead, an outage or a pause of this process would silence all peers.
 */
const missedHeartbeatsMax = 4

/** The last responses of an exited process may still be in the channel for this many heartbeats. */
const heartbeatsAfterExit = 2

/** A silent peer is forgotten after this many heartbeats, which take about five minutes. */
const rememberedHeartbeats = 300

/**
 * Socket.IO fails a broadcast at its timeout, so silent peers are left out earlier: by a tenth of
 * the timeout, within these bounds.
 */
const marginMs = { min: 50, max: 500 }

/** Running peers have answered our first heartbeat by the time that the second one arrives. */
const discoveryHeartbeats = 2

/** The end of a request. With an error, the responses are incomplete. */
export interface Outcome {
  readonly error: Error | null
  readonly responses: readonly MessageData[]
}

/** Decides for which peers a call waits. */
export interface Call {
  readonly timeoutMs: number
  /**
   * Whether the call names only ids of this server's sockets, and so is complete without the peers.
   * Running peers are still asked, because any socket can join the room of such an id.
   */
  readonly isToOwnSockets?: boolean
}

interface Peer {
  /** The value of `#heartbeats`, and the time, at its last message. */
  heartbeats: number
  seenAtMs: number
  /** Null unless its process is visible from this one. */
  readonly pid: number | null
}

interface Request extends Call {
  readonly send: (requestId: string) => Promise<unknown>
  readonly end: (error: Error | null) => void
  readonly responses: MessageData[]
  /** The peers that have not answered yet; null until the request is sent. */
  missing: Set<string> | null
}

/** A broadcast that waits for acknowledgements. */
interface Broadcast extends Call {
  /** The time from which it no longer waits for silent peers. */
  readonly lateAtMs: number
  /** The next broadcast with the same timeout. */
  next: Broadcast | null
  /** Called for each counted peer that is left out before it has reported its number of clients. */
  readonly onAbsent: () => void
  /** The peers that Socket.IO has counted; null until the peers are known. */
  counted: Set<string> | null
  /** The peers that have reported their number of clients. */
  readonly reported: Set<string>
}

export class Peers {
  readonly #peers = new Map<string, Peer>()
  readonly #requests = new Map<string, Request>()
  readonly #outcomes = new Set<Promise<Outcome>>()
  readonly #broadcasts = new Map<string | undefined, Broadcast>()
  /** The newest open broadcast for each timeout. */
  readonly #newestBroadcasts = new Map<number, Broadcast>()
  readonly #onDiscovered = new Set<() => void>()
  #heartbeats = 0
  #isDiscovered = false

  /** The number of peers that are not silent, and have not exited. */
  get count(): number {
    return this.#awaited({ timeoutMs: 0 }).size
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
   * take the place of another server's response. Returns the number of peers; null until known.
   */
  expectAcknowledgements(requestId: string, call: Call, onAbsent: () => void): number | null {
    const { timeoutMs } = call
    const waitMs = timeoutMs - marginMsOf(timeoutMs)
    const counted = this.#isDiscovered ? this.#awaited(call) : null
    const lateAtMs = performance.now() + waitMs
    const broadcast: Broadcast = {
      ...call,
      lateAtMs,
      next: null,
      onAbsent,
      counted,
      reported: new Set(),
    }
    this.#broadcasts.set(requestId, broadcast)
    const previous = this.#newestBroadcasts.get(timeoutMs)
    if (previous !== undefined) previous.next = broadcast
    this.#newestBroadcasts.set(timeoutMs, broadcast)
    setTimeout(() => this.#leaveOutAbsent(broadcast, true), waitMs).unref()
    setTimeout(() => this.#endBroadcast(requestId, broadcast), timeoutMs).unref()
    return counted?.size ?? null
  }

  isCounted(peer: string, requestId: string | undefined): boolean {
    return (this.#broadcasts.get(requestId)?.counted ?? this.#peers).has(peer)
  }

  receiveClientCount(peer: string, requestId: string | undefined): void {
    this.#broadcasts.get(requestId)?.reported.add(peer)
  }

  add(peer: string, visiblePid: number | null = null): void {
    // A heartbeat can arrive after its process has exited, and is no longer visible.
    const pid = visiblePid ?? this.#peers.get(peer)?.pid ?? null
    const seenAtMs = performance.now()
    this.#peers.set(peer, { heartbeats: this.#heartbeats, seenAtMs, pid })
  }

  /** Does not add the peer, because a closed server can still broadcast. */
  refresh(id: string): void {
    const peer = this.#peers.get(id)
    if (peer === undefined) return
    peer.heartbeats = this.#heartbeats
    peer.seenAtMs = performance.now()
  }

  /** Stops waiting for a peer that has closed or crashed. */
  remove(peer: string): void {
    this.#peers.delete(peer)
    for (const request of this.#requests.values()) stopWaitingFor(peer, request)
    for (const broadcast of this.#broadcasts.values()) leaveOut(peer, broadcast)
  }

  countOwnHeartbeat(): void {
    this.#heartbeats += 1
    for (const [id, { heartbeats }] of this.#peers) {
      const missed = this.#heartbeats - heartbeats
      if (missed >= heartbeatsAfterExit && this.#hasExited(id)) this.remove(id)
      else if (missed >= rememberedHeartbeats) this.#peers.delete(id)
    }
    for (const broadcast of this.#broadcasts.values()) this.#leaveOutAbsent(broadcast)
    for (const request of this.#requests.values()) this.#stopWaitingForAbsent(request, false)
    if (this.#heartbeats === discoveryHeartbeats) this.#endDiscovery()
  }

  /** Sends a request as soon as the peers are known, and collects their responses. */
  ask(send: Request['send'], call: Call): Promise<Outcome> {
    const outcome = new Promise<Outcome>((resolve) => {
      const id = randomUUID()
      const end = (error: Error | null): void => {
        this.#requests.delete(id)
        clearTimeout(timer)
        resolve({ error, responses: request.responses })
      }
      const request: Request = { ...call, send, end, responses: [], missing: null }
      const timer = setTimeout(() => this.#timeOut(request), call.timeoutMs)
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
    for (const { counted } of this.#broadcasts.values()) counted?.clear()
    this.#broadcasts.clear()
    this.#peers.clear()
    for (const request of this.#requests.values()) if (request.missing !== null) request.end(null)
    if (!this.#isDiscovered) this.#endDiscovery()
  }

  #isSilent(id: string): boolean {
    const peer = this.#peers.get(id)
    return peer === undefined || this.#heartbeats - peer.heartbeats >= missedHeartbeatsMax
  }

  #hasExited(id: string): boolean {
    const pid = this.#peers.get(id)?.pid ?? null
    return pid !== null && hasExited(pid)
  }

  /** Whether a call continues without a peer. `isLate` means that its time for waiting is over. */
  #isAbsent(peer: string, { isToOwnSockets }: Call, isLate: boolean): boolean {
    if (isToOwnSockets) return isLate || this.#isSilent(peer)
    return isLate && (this.#isSilent(peer) || this.#hasExited(peer))
  }

  /** Returns the peers for which a new call waits. */
  #awaited({ timeoutMs, isToOwnSockets }: Call): Set<string> {
    const nowMs = performance.now()
    const awaited = new Set<string>()
    for (const [id, { seenAtMs }] of this.#peers) {
      if (this.#hasExited(id)) continue
      if (!this.#isSilent(id) || (!isToOwnSockets && nowMs - seenAtMs < timeoutMs)) awaited.add(id)
    }
    return awaited
  }

  #leaveOutAbsent(broadcast: Broadcast, isLate = performance.now() >= broadcast.lateAtMs): void {
    for (const peer of broadcast.counted ?? []) {
      if (this.#isAbsent(peer, broadcast, isLate)) leaveOut(peer, broadcast)
    }
  }

  /**
   * After a pause of the event loop, Node runs all due timers of one duration in a row. Socket.IO's
   * timeout of the next broadcast can then precede the timer for its `lateAtMs`, but not this call.
   */
  #endBroadcast(requestId: string, { timeoutMs, next }: Broadcast): void {
    this.#broadcasts.delete(requestId)
    if (next === null) this.#newestBroadcasts.delete(timeoutMs)
    else this.#leaveOutAbsent(next)
  }

  #stopWaitingForAbsent(request: Request, isLate: boolean): void {
    for (const peer of request.missing ?? []) {
      if (this.#isAbsent(peer, request, isLate)) stopWaitingFor(peer, request)
    }
  }

  #timeOut(request: Request): void {
    this.#stopWaitingForAbsent(request, true)
    if (request.missing?.size !== 0) request.end(timeoutOf(request))
  }

  #endDiscovery(): void {
    this.#isDiscovered = true
    for (const broadcast of this.#broadcasts.values()) {
      broadcast.counted = this.#awaited({ timeoutMs: 0 })
    }
    for (const end of this.#onDiscovered) end()
    for (const [id, request] of this.#requests) this.#send(id, request)
  }

  #send(id: string, request: Request): void {
    request.missing = this.#awaited(request)
    if (request.missing.size === 0) request.end(null)
    else request.send(id).catch(request.end)
  }
}

/** Returns the error for a response that has only the reason why it could not be sent. */
export function errorOfResponse({ problem, code }: MessageData): Error {
  const error = new Error(`another instance could not send its response: ${problem}`)
  return code === undefined ? error : Object.assign(error, { code })
}

function marginMsOf(timeoutMs: number): number {
  return Math.min(Math.max(marginMs.min, timeoutMs / 10), marginMs.max, timeoutMs / 2)
}

function leaveOut(peer: string, { counted, reported, onAbsent }: Broadcast): void {
  if (!reported.has(peer) && counted?.delete(peer)) onAbsent()
}

function stopWaitingFor(peer: string, request: Request): void {
  if (request.missing?.delete(peer) && request.missing.size === 0) request.end(null)
}

/** Programs recognise a timeout of Socket.IO's own adapters by the start of this message. */
function timeoutOf({ missing }: Request): Error {
  const reason = missing ? `missing ${missing.size} responses` : 'the channel is not available'
  return new Error(`timeout reached: ${reason}`)
}
