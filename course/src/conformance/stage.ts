/**
 * The environment of one check: a folder, a list of servers, and the server under test, started for
 * this check alone. All other servers of the list are simulated peers.
 */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { sleep } from '@kontiki/server/internal/cli/signals.js'
import { freePorts, Program, waitUntil } from '@kontiki/testing/internal/process/index.js'
import { utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import { parseAddress } from 'kontiki/internal/base/server-address.js'
import {
  type AppendEntriesRequest,
  type AppendEntriesResponse,
  appendEntriesAccepted,
  appendEntriesRefused,
  appendEntriesRequest,
  type Entry,
  entry,
  type Message,
  type RequestVoteRequest,
  type RequestVoteResponse,
  requestVoteRequest,
  requestVoteResponse,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  decodeDatagram,
  encodeCommand,
  encodeMessage,
} from 'kontiki/internal/consensus/wire/index.js'
import { fileNameFor } from '../server/index.ts'
import type { Check } from './checks.ts'
import { Blame, Inconclusive, type Rule } from './rules.ts'

export interface Patience {
  /** How long to wait for something that must happen. */
  readonly patienceMs: number
  /** How long to wait for something that must not happen. */
  readonly quietMs: number
}

/** Time limit for an answer, once the server is known to run. */
const answerMs = 1000

/** Greater than the length of any log in these checks. */
const beyondAnyLog = 1_000_000

/** Well below the usual shortest election timeouts. */
const heartbeatMs = 25

export class Stage {
  readonly rule: Rule
  readonly isListed: boolean
  readonly peers: readonly FakePeer[]
  readonly server: TestedServer
  readonly patienceMs: number
  readonly quietMs: number
  /** The latest term in which this check elected the server. */
  #ledTerm = 0

  private constructor(
    { rule, isListed }: Pick<Check, 'rule' | 'isListed'>,
    patience: Patience,
    peers: readonly FakePeer[],
    server: TestedServer,
  ) {
    this.rule = rule
    this.isListed = isListed
    this.patienceMs = patience.patienceMs
    this.quietMs = patience.quietMs
    this.peers = peers
    this.server = server
  }

  static async open(
    check: Check,
    command: readonly string[],
    folder: string,
    patience: Patience,
  ): Promise<Stage> {
    const { servers, isListed } = check
    const ports = await freePorts(servers)
    const ids = ports.map((port) => `127.0.0.1:${port}`)
    const [serverId = '', ...others] = ids
    mkdirSync(folder, { recursive: true })
    const listFile = join(folder, 'servers.txt')
    writeFileSync(listFile, `${(isListed ? ids : others).join('\n')}\n`)
    const peers = await Promise.all(
      others.map(async (id) => new FakePeer(await bindSocket(parseAddress(id).port), id, serverId)),
    )
    return new Stage(check, patience, peers, new TestedServer(command, serverId, listFile, folder))
  }

  async close(): Promise<void> {
    await this.server.kill()
    for (const peer of this.peers) peer.close()
  }

  get first(): FakePeer {
    return this.peers[0] as FakePeer
  }

  get second(): FakePeer {
    return this.peers[1] as FakePeer
  }

  /** Reports a violation if the condition does not hold. */
  must(condition: boolean, what: string, rule: Rule = this.rule): asserts condition {
    if (!condition) throw new Blame(rule, what)
  }

  /** Repeats the check if the condition does not hold, since the server may behave that way. */
  may(condition: boolean, what: string): asserts condition {
    if (!condition) throw new Inconclusive(what)
  }

  /** Throws if the server has ended or has sent an invalid datagram. */
  #mustBeThere(): void {
    for (const { fault } of this.peers) if (fault !== null) throw fault
    this.must(this.server.death === null, 'exits after a message of the test')
  }

  // The server as a candidate and leader.

  /** Returns the server's next RequestVote of a later term, as received by the first peer. */
  async candidacy(afterTerm = 0): Promise<RequestVoteRequest> {
    const { patienceMs } = this
    const request = await this.first.take(
      'requestVoteRequest',
      patienceMs,
      ({ term }) => term > afterTerm,
    )
    const what = `has not started an election in ${patienceMs / 1000} s without a leader`
    this.must(request !== null, what, 'R10')
    return request
  }

  /**
   * Sends the votes of these peers until the server leads. Returns its first AppendEntries of that
   * term.
   */
  async elect(voters: readonly FakePeer[] = this.peers): Promise<AppendEntriesRequest> {
    const deadline = performance.now() + this.patienceMs
    for (let term = 0; performance.now() < deadline; ) {
      const request = await this.candidacy(term)
      term = request.term
      for (const peer of voters) peer.vote(request, true)
      const first = await this.first.take(
        'appendEntriesRequest',
        Math.min(answerMs, this.quietMs),
        (append) => append.term === term,
      )
      if (first !== null) {
        this.#ledTerm = term
        return first
      }
    }
    throw new Blame('R12', 'does not become leader, although all others have voted for it')
  }

  /**
   * Returns the leader's next AppendEntries to a peer. Returns null if it sends nothing but still
   * leads.
   */
  async nextAppend(
    peer: FakePeer,
    suits: (append: AppendEntriesRequest) => boolean = () => true,
  ): Promise<AppendEntriesRequest | null> {
    const append = await peer.take('appendEntriesRequest', this.patienceMs, suits)
    if (append !== null) return append
    const isOver = this.peers.some(({ messages }) =>
      messages.some((one) => one.kind === 'requestVoteRequest' && one.term > this.#ledTerm),
    )
    this.may(!isOver, 'it has stepped down, because the test answered too late')
    return null
  }

  // The server as a follower.

  /** Makes a peer the leader, and gives the server this log. Repeats that until the server runs. */
  async follow(
    leader: FakePeer,
    term: number,
    log: readonly LogLine[],
    leaderCommit = 0,
  ): Promise<void> {
    const deadline = performance.now() + this.patienceMs
    for (;;) {
      const response = await leader.append(term, log, 0, leaderCommit, 100)
      if (response?.success === true) break
      this.may(response === null || response.term <= term, 'it has started an election')
      this.must(response === null, 'refuses the first entries of a new leader', 'R7')
      this.#mustBeThere()
      this.must(performance.now() < deadline, 'does not answer a leader', 'R6')
    }
    await this.#fence(leader, term)
  }

  /**
   * Waits for the answers to all earlier requests, since answers do not name their request. They
   * arrive in order, so the last one is the refusal of a request that no server can accept. If the
   * server accepts it, the check cannot continue.
   */
  async #fence(leader: FakePeer, term: number): Promise<void> {
    leader.forget()
    leader.sendAppend(term, [], beyondAnyLog, 0)
    const refusal = await leader.take('appendEntriesResponse', answerMs, ({ success }) => !success)
    const hasAgreed = leader.messages.some(({ kind }) => kind === 'appendEntriesResponse')
    leader.forget()
    const what = 'accepts a heartbeat about entries far beyond its log'
    this.must(refusal !== null || !hasAgreed, what, 'R6')
  }

  /** Returns the answer to a request of the leader, which is repeated if there is no answer. */
  async answerTo(
    leader: FakePeer,
    term: number,
    log: readonly LogLine[],
    prev: number,
    commit = 0,
  ): Promise<AppendEntriesResponse> {
    for (let tries = 0; tries < 3; tries++) {
      const response = await leader.append(term, log, prev, commit, answerMs)
      this.#mustBeThere()
      if (response === null) continue
      this.may(response.term <= term, 'it has started an election meanwhile')
      return response
    }
    const kind = log.length === prev ? 'a heartbeat' : 'AppendEntries'
    throw new Blame('R6', `does not answer ${kind}`)
  }

  /** Returns the answer to a RequestVote. A server that does not answer violates `rule`. */
  async voteOf(
    candidate: FakePeer,
    term: number,
    last: readonly [number, number],
    rule: Rule = 'R4',
  ): Promise<RequestVoteResponse> {
    for (let tries = 0; tries < 3; tries++) {
      const response = await candidate.requestVote(term, last, answerMs)
      this.#mustBeThere()
      if (response === null) continue
      this.may(response.term <= term, 'it has started an election meanwhile')
      return response
    }
    throw new Blame(rule, 'does not answer a RequestVote')
  }

  /** Sends heartbeats of a leader for this time. Returns whether all were sent in time. */
  async hold(
    leader: FakePeer,
    term: number,
    log: readonly LogLine[],
    forMs: number,
  ): Promise<boolean> {
    const end = performance.now() + forMs
    let last = performance.now()
    let areInTime = true
    while (performance.now() < end) {
      leader.sendAppend(term, log, log.length, 0)
      await sleep(heartbeatMs)
      if (performance.now() - last >= 3 * heartbeatMs) areInTime = false
      last = performance.now()
    }
    leader.forget()
    return areInTime
  }

  // Clients and the log file.

  /** Sends a command as raftclient does: one datagram without an answer. */
  async client(command: string): Promise<void> {
    await sendCommand(command, this.server.id)
  }

  /** Returns whether a line with this command appears in the log file in time. */
  logged(command: string, timeoutMs: number): Promise<boolean> {
    const has = (): boolean => this.server.logLines().some((line) => line.endsWith(`,${command}`))
    return waitUntil(has, { timeoutMs })
  }
}

export async function bindSocket(port: number): Promise<Socket> {
  const socket = createSocket({ type: 'udp4', recvBufferSize: 1 << 20 })
  await once(socket.bind(port, '127.0.0.1'), 'listening')
  return socket
}

export function sendCommand(command: string, to: string): Promise<void> {
  const { port } = parseAddress(to)
  const socket = createSocket('udp4')
  return new Promise((done) => {
    socket.send(encodeCommand(utf8Encode(command), 0), port, '127.0.0.1', () => {
      socket.close(() => done())
    })
  })
}

/**
 * The server under test: any program that takes `host:port file` as its last two arguments. Its
 * text output is not checked. It receives datagrams and commands on standard input, and is judged
 * by its datagrams and its log file. `go run` and similar tools start the server as their child,
 * which ends with them.
 */
export class TestedServer extends Program {
  readonly id: string
  readonly #folder: string

  constructor(command: readonly string[], id: string, listFile: string, folder: string) {
    super([...command.map(absolute), id, listFile], { name: id, cwd: folder, hasGroup: true })
    this.id = id
    this.#folder = folder
  }

  /**
   * Returns the complete lines of the log file, under the handout's name or that of earlier years.
   */
  logLines(): string[] {
    return this.logText().split('\n').slice(0, -1)
  }

  /**
   * Returns the text of the log file. The handout writes `term, index, command`. Spaces after the
   * commas are accepted, and removed here.
   */
  logText(): string {
    const name = fileNameFor(parseAddress(this.id), 'log')
    const path = [name, `server-${name}`].map((file) => join(this.#folder, file)).find(existsSync)
    const text = path === undefined ? '' : readFileSync(path, 'latin1')
    return text.replace(/^(\d+),[ \t]*(\d+),[ \t]*/gm, '$1,$2,')
  }
}

/** Makes a relative path absolute, since the server runs in another folder. */
function absolute(word: string, place: number): string {
  const isPath = place === 0 ? word.includes('/') : !word.startsWith('-') && existsSync(word)
  return isPath ? resolve(word) : word
}

/*
 * A simulated server: a socket at a server's address. It records the messages of the server under
 * test, and answers as the check requires, in the format of Listing 1 only. It does not return
 * request ids, since other implementations do not either.
 */

/** Stands for no request id. */
const noRequestId = 0

/** One log entry: its term and command. An empty command is a no-op. */
export type LogLine = readonly [term: number, command: string]

export class FakePeer {
  readonly id: string
  readonly #socket: Socket
  readonly #serverPort: number
  readonly #serverId: string
  /** All received messages that have not been taken. */
  readonly messages: Message[] = []
  readonly commands: string[] = []
  /** The error of the first invalid datagram. */
  fault: Blame | null = null

  constructor(socket: Socket, id: string, serverId: string) {
    this.id = id
    this.#socket = socket
    this.#serverId = serverId
    this.#serverPort = parseAddress(serverId).port
    socket.on('message', (bytes, source) => this.#hear(bytes, source.port))
  }

  close(): void {
    this.#socket.close()
  }

  /** Deletes all received messages and commands. */
  forget(): void {
    this.messages.length = 0
    this.commands.length = 0
  }

  /**
   * Removes and returns the first message of this kind that `suits`, or null if none arrives in
   * time.
   */
  take<K extends Message['kind']>(
    kind: K,
    timeoutMs: number,
    suits: (message: Extract<Message, { kind: K }>) => boolean = () => true,
  ): Promise<Extract<Message, { kind: K }> | null> {
    type Wanted = Extract<Message, { kind: K }>
    return this.#await(timeoutMs, () => {
      const place = this.messages.findIndex((one) => one.kind === kind && suits(one as Wanted))
      return place === -1 ? null : (this.messages.splice(place, 1)[0] as Wanted)
    })
  }

  takeCommand(command: string, timeoutMs: number): Promise<string | null> {
    return this.#await(timeoutMs, () => {
      const place = this.commands.indexOf(command)
      return place === -1 ? null : (this.commands.splice(place, 1)[0] as string)
    })
  }

  /** Calls `look` now and after each datagram, until it returns a value or the time is over. */
  async #await<T>(timeoutMs: number, look: () => T | null): Promise<T | null> {
    const signal = AbortSignal.timeout(Math.ceil(timeoutMs))
    for (;;) {
      const found = look()
      if (found !== null || signal.aborted) return found
      await once(this.#socket, 'message', { signal }).catch(() => {})
    }
  }

  // Sending.

  sendBytes(bytes: Uint8Array): void {
    this.#socket.send(bytes, this.#serverPort, '127.0.0.1')
  }

  send(message: Message): void {
    this.sendBytes(encodeMessage(message))
  }

  vote(request: RequestVoteRequest, voteGranted: boolean, term: number = request.term): void {
    this.send(requestVoteResponse({ ...request, requestId: noRequestId }, term, voteGranted))
  }

  accept(request: AppendEntriesRequest): void {
    this.send(appendEntriesAccepted({ ...request, requestId: noRequestId }, request.term, 0))
  }

  refuse(request: AppendEntriesRequest, term: number = request.term): void {
    this.send(appendEntriesRefused({ ...request, requestId: noRequestId }, term, 0, 0))
  }

  /** Requests a vote. Returns the answer, or null if none arrives in time. */
  async requestVote(
    term: number,
    [lastLogIndex, lastLogTerm]: readonly [number, number],
    timeoutMs: number,
  ): Promise<RequestVoteResponse | null> {
    const { id } = this
    const to = this.#serverId
    this.send(requestVoteRequest(id, to, term, lastLogIndex, lastLogTerm, noRequestId))
    return await this.take('requestVoteResponse', timeoutMs)
  }

  /** Sends the entries of `log` after the first `prev`. Returns the answer, or null. */
  async append(
    term: number,
    log: readonly LogLine[],
    prev: number,
    leaderCommit: number,
    timeoutMs: number,
  ): Promise<AppendEntriesResponse | null> {
    this.sendAppend(term, log, prev, leaderCommit)
    return await this.take('appendEntriesResponse', timeoutMs)
  }

  sendAppend(term: number, log: readonly LogLine[], prev: number, leaderCommit: number): void {
    const entries = log.slice(prev).map((line, i) => entryOf(line, prev + 1 + i))
    const prevTerm = prev === 0 ? 0 : (log[prev - 1]?.[0] ?? term)
    this.send(
      appendEntriesRequest(
        this.id,
        this.#serverId,
        term,
        prev,
        prevTerm,
        entries,
        leaderCommit,
        noRequestId,
      ),
    )
  }

  #hear(bytes: Uint8Array, port: number): void {
    const decoded = decodeDatagram(bytes, this.#serverId, this.id)
    if (port !== this.#serverPort) {
      this.fault ??= new Blame(
        'C5',
        `sends a datagram from port ${port} instead of ${this.#serverPort}`,
      )
    }
    if (decoded.kind === 'message') this.messages.push(decoded.message)
    else if (decoded.kind === 'command') this.commands.push(utf8Decode(decoded.command) ?? '')
    else this.fault ??= new Blame('C6', `sends an invalid datagram (${decoded.reason})`)
  }
}

function entryOf([term, command]: LogLine, index: number): Entry {
  return entry(index, term, command === '' ? 'noop' : 'command', utf8Encode(command))
}

/** Returns the commands in a request as text. A no-op is an empty text. */
export function commandsIn({ entries }: AppendEntriesRequest): string[] {
  return entries.map(({ command }) => utf8Decode(command) ?? '')
}
