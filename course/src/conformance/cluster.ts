/**
 * Tests a whole cluster of an implementation (C20). Clients send commands to random servers while
 * the network loses and delays datagrams, and servers are suspended and resumed. Then the faults
 * end, and the log files must become equal.
 */
import type { Socket } from 'node:dgram'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { sleep } from '@kontiki/server/internal/cli/signals.js'
import { freePorts, waitUntil } from '@kontiki/testing/internal/process/index.js'
import { concatBytes, utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import { parseAddress } from 'kontiki/internal/base/server-address.js'
import type { Message } from 'kontiki/internal/consensus/raft/index.js'
import { decodeDatagram, StrictReader } from 'kontiki/internal/consensus/wire/index.js'
import { compareLogs } from '../verify/comparison.ts'
import { minorityOf } from '../verify/plan.ts'
import { Blame, type Rule } from './rules.ts'
import { bindSocket, sendCommand, TestedServer } from './stage.ts'

interface ClusterOptions {
  readonly command: readonly string[]
  readonly servers: number
  readonly seconds: number
  readonly seed: string
  readonly folder: string
  readonly patienceMs: number
  readonly signal: AbortSignal
}

export interface ClusterResult {
  readonly servers: number
  readonly seed: string
  readonly commands: number
  readonly lines: number
  readonly suspensions: number
  readonly datagrams: number
  readonly dropped: number
  readonly repeated: number
  readonly detours: number
  readonly blames: readonly Blame[]
}

const commandEveryMs = 20

/** The shortest pause between `suspend` and `resume`. */
const typingPauseMs = 150

/** On a busy machine, the start of the servers alone takes seconds. */
const startMs = 10_000

interface ClusterTest {
  readonly subjects: readonly TestedServer[]
  readonly relay: Relay
  readonly watcher: Watcher
  readonly random: Random
  commands: number
  suspensions: number
  /** The servers that are suspended now. */
  readonly suspended: Set<number>
}

export async function runCluster(options: ClusterOptions): Promise<ClusterResult> {
  const cluster = await open(options)
  const { subjects, relay, watcher } = cluster
  try {
    const blames = await trouble(cluster, options)
    const { commands, suspensions } = cluster
    return {
      servers: options.servers,
      seed: options.seed,
      commands,
      lines: Math.max(...subjects.map((subject) => subject.logLines().length)),
      suspensions,
      ...relay.counts,
      blames: [...watcher.blames, ...blames],
    }
  } finally {
    await Promise.all(subjects.map((subject) => subject.kill()))
    relay.close()
  }
}

async function open({ command, servers, seed, folder }: ClusterOptions): Promise<ClusterTest> {
  const random = new Random(`conformance/${seed}`)
  const ids = (await freePorts(servers)).map((port) => `127.0.0.1:${port}`)
  const watcher = new Watcher(ids, () => performance.now())
  const relay = new Relay(ids, random.fork('network'), (...seen) => watcher.saw(...seen))
  await relay.open()
  mkdirSync(folder, { recursive: true })
  const subjects = ids.map((id, server) => {
    const list = join(folder, `servers-of-${parseAddress(id).port}.txt`)
    writeFileSync(list, `${relay.listFor(server).join('\n')}\n`)
    return new TestedServer(command, id, list, folder)
  })
  const suspended = new Set<number>()
  return { subjects, relay, watcher, random, commands: 0, suspensions: 0, suspended }
}

/** Runs the cluster, and returns the violations that only a whole cluster shows. */
async function trouble(cluster: ClusterTest, options: ClusterOptions): Promise<Blame[]> {
  const { relay, watcher, subjects } = cluster
  const { patienceMs, signal, seconds } = options
  const isLed = (): boolean => watcher.leader !== null
  const timeoutMs = Math.max(2 * patienceMs, startMs)
  if (!(await waitUntil(isLed, { timeoutMs, signal }))) {
    return [...deaths(subjects), new Blame('R12', `no server leads after ${timeoutMs / 1000} s`)]
  }
  relay.isFaulty = true
  const end = performance.now() + 1000 * seconds
  await Promise.all([work(cluster, end, signal), suspend(cluster, end, signal)])
  relay.isFaulty = false
  // Some servers process one line per read. C16 has a separate check for that.
  await sleep(typingPauseMs, signal)
  for (const server of cluster.suspended) subjects[server]?.type('resume')
  const isEqual = await agree(cluster, 4 * patienceMs, signal)
  return [...deaths(subjects), ...differences(subjects, isEqual, patienceMs)]
}

async function work(cluster: ClusterTest, end: number, signal: AbortSignal): Promise<void> {
  const { random, subjects } = cluster
  while (performance.now() < end) {
    const count = ++cluster.commands
    // Not always unique: a command that is sent twice must be committed twice.
    const command = random.chance(0.3) ? random.pick(['x', 'again', '-', 'log']) : `only-${count}`
    await sendCommand(command, random.pick(subjects).id)
    await sleep(commandEveryMs, signal)
  }
}

/** Suspends and resumes servers. At most a minority is suspended at once. */
async function suspend(cluster: ClusterTest, end: number, signal: AbortSignal): Promise<void> {
  const { random, subjects, suspended, watcher } = cluster
  const most = minorityOf(subjects.length)
  while (performance.now() < end) {
    await sleep(random.integer(typingPauseMs, 600), signal)
    const leader = watcher.leader ?? 0
    const server = random.chance(0.5) ? leader : random.integer(0, subjects.length - 1)
    if (suspended.has(server)) {
      suspended.delete(server)
      subjects[server]?.type('resume')
    } else if (suspended.size < most) {
      cluster.suspensions += 1
      suspended.add(server)
      subjects[server]?.type('suspend')
    }
  }
}

/**
 * Sends commands to all servers until the log files are equal and contain one of these commands.
 */
async function agree(
  cluster: ClusterTest,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { subjects, watcher } = cluster
  const deadline = performance.now() + timeoutMs
  for (let round = 1; performance.now() < deadline; round++) {
    watcher.senders.clear()
    for (const { id } of subjects) await sendCommand(`end-${round}`, id)
    await sleep(250, signal)
    const texts = subjects.map((subject) => subject.logText())
    const [first = ''] = texts
    if (first.includes(',end-') && texts.every((text) => text === first)) return true
    resumeSilent(cluster)
  }
  return false
}

/**
 * Repeats `resume` for servers that are silent while others send. In spite of the pause, a busy
 * server may have read it together with `suspend`. If all are silent, they wait for an election,
 * which `resume` would delay.
 */
function resumeSilent({ subjects, watcher: { senders } }: ClusterTest): void {
  if (senders.size === 0) return
  for (const [server, subject] of subjects.entries()) {
    if (!senders.has(server)) subject.type('resume')
  }
}

function deaths(subjects: readonly TestedServer[]): Blame[] {
  return subjects.flatMap(({ id, death }) =>
    death === null ? [] : [new Blame('C20', `${id} has ended ${death}`)],
  )
}

function differences(
  subjects: readonly TestedServer[],
  isEqual: boolean,
  patienceMs: number,
): Blame[] {
  const files = subjects.map((subject) => ({ server: subject.id, text: subject.logText() }))
  const { difference, faults } = compareLogs(files)
  const blames = faults.map((what) => new Blame('C14', what))
  if (isEqual || difference === null) {
    const isEmpty = files.every(({ text }) => text === '')
    return isEmpty ? [new Blame('C14', 'no server has written a log file')] : blames
  }
  const { line, found } = difference
  const lines = new Set(found.flatMap(({ text }) => text ?? []))
  const told = found.map(({ server, text }) => `${server} ${text ?? 'nothing'}`).join(', ')
  const what =
    lines.size > 1
      ? `line ${line} differs between the log files: ${told}`
      : `after ${(4 * patienceMs) / 1000} s without faults line ${line} is still missing: ${told}`
  return [...blames, new Blame('C15', what)]
}

/*
 * The network between the servers under test. Each pair of servers has a socket that represents one
 * to the other. The server lists contain the ports of these sockets, so all datagrams pass through
 * them. The relay delays, drops, repeats and reorders datagrams, and shows each one to a watcher.
 */

/** Receives each datagram before any fault. Returns whether the datagram may be repeated. */
type Watch = (from: number, to: number, bytes: Uint8Array, port: number) => boolean

/** The faults of a datagram. */
const dropChance = 0.05
const repeatChance = 0.05
const detourChance = 0.05
const delayMaxMs = 15
/** Shorter than most election timeouts, and long enough for several heartbeats to overtake it. */
const detourMaxMs = 120

class Relay {
  readonly #ids: readonly string[]
  readonly #random: Random
  readonly #watch: Watch
  /** By receiving server, and then by the server that the socket represents. */
  readonly #sockets: (Socket | null)[][] = []
  isFaulty = false
  #isClosed = false
  readonly counts = { datagrams: 0, dropped: 0, repeated: 0, detours: 0 }

  constructor(ids: readonly string[], random: Random, watch: Watch) {
    this.#ids = ids
    this.#random = random
    this.#watch = watch
  }

  /** Binds a socket for each ordered pair of servers. */
  async open(): Promise<void> {
    for (const hearer of this.#ids.keys()) {
      const row = (await freePorts(this.#ids.length)).map(async (port, played) => {
        if (played === hearer) return null
        const socket = await bindSocket(port)
        return socket.on('message', (bytes, from) => this.#carry(hearer, played, bytes, from.port))
      })
      this.#sockets.push(await Promise.all(row))
    }
  }

  /**
   * Returns the server list for this server: its own address, and the relay's addresses for the
   * others.
   */
  listFor(server: number): string[] {
    return this.#ids.map((id, other) => (other === server ? id : this.#alias(server, other)))
  }

  close(): void {
    this.#isClosed = true
    for (const socket of this.#sockets.flat()) socket?.close()
  }

  /** Returns the address under which `hearer` reaches `played`. */
  #alias(hearer: number, played: number): string {
    return `127.0.0.1:${this.#sockets[hearer]?.[played]?.address().port}`
  }

  #carry(from: number, to: number, bytes: Uint8Array, port: number): void {
    this.counts.datagrams += 1
    const mayRepeat = this.#watch(from, to, bytes, port)
    const renamed = withSpeaker(bytes, this.#ids[from] as string, this.#alias(to, from))
    if (!this.isFaulty) {
      this.#deliver(from, to, renamed)
      return
    }
    const random = this.#random
    if (random.chance(dropChance)) {
      this.counts.dropped += 1
      return
    }
    this.#later(from, to, renamed)
    if (mayRepeat && random.chance(repeatChance)) {
      this.counts.repeated += 1
      this.#later(from, to, renamed)
    }
  }

  #later(from: number, to: number, bytes: Uint8Array): void {
    const random = this.#random
    let ms = random.float() * delayMaxMs
    if (random.chance(detourChance)) {
      this.counts.detours += 1
      ms += random.float() * detourMaxMs
    }
    setTimeout(() => this.#deliver(from, to, bytes), ms)
  }

  #deliver(from: number, to: number, bytes: Uint8Array): void {
    if (this.#isClosed) return
    const { port } = parseAddress(this.#ids[to] as string)
    this.#sockets[to]?.[from]?.send(bytes, port, '127.0.0.1')
  }
}

/*
 * Reads the datagrams between the servers, and reports what no correct server sends. It receives
 * each datagram when it is sent, and stores terms, votes, leaders and entries.
 */

/**
 * Sockets are read in any order. Within this time, an earlier term may appear after a later one.
 */
const disorderMs = 1000

export class Watcher {
  readonly #ids: readonly string[]
  readonly #ports: readonly number[]
  readonly #now: () => number
  readonly #blames = new Map<string, Blame>()
  /**
   * By term: the candidate that each server voted for, including candidates that voted for
   * themselves.
   */
  readonly #votes = new Map<number, Map<number, number>>()
  readonly #leaders = new Map<number, number>()
  /** By index and term: the command. */
  readonly #entries = new Map<string, string>()
  /** For each server: its latest term, and the time of that change. */
  readonly #terms: { term: number; since: number; before: number }[]
  leader: number | null = null
  /**
   * The servers that have sent a message of Raft since this set was cleared. Forwarded commands do
   * not count, because a suspended server may send them.
   */
  readonly senders: Set<number> = new Set()

  constructor(ids: readonly string[], now: () => number) {
    this.#ids = ids
    this.#ports = ids.map((id) => parseAddress(id).port)
    this.#now = now
    this.#terms = ids.map(() => ({ term: 0, since: 0, before: 0 }))
  }

  /** The first violation of each rule by each server. */
  get blames(): readonly Blame[] {
    return [...this.#blames.values()]
  }

  /** Checks a datagram from one server to another. Returns whether the datagram may be repeated. */
  saw(from: number, to: number, bytes: Uint8Array, port: number): boolean {
    if (port !== this.#ports[from]) {
      this.#blame('C5', from, `sends from port ${port} instead of ${this.#ports[from]}`)
    }
    const decoded = decodeDatagram(bytes, this.#ids[from] as string, this.#ids[to] as string)
    if (decoded.kind === 'invalid') {
      this.#blame('C6', from, `sends an invalid datagram (${decoded.reason})`)
      return true
    }
    if (decoded.kind !== 'message') return false
    const { message } = decoded
    this.#read(from, to, message)
    // A request may be repeated only if its answers identify it. Otherwise the second answer could
    // count for another request, and Listing 1 cannot prevent that.
    const isVote = message.kind === 'requestVoteRequest' || message.kind === 'requestVoteResponse'
    return isVote || ('requestId' in message && message.requestId > 0)
  }

  #read(from: number, to: number, message: Message): void {
    this.senders.add(from)
    this.#speaksOf(from, message.term)
    switch (message.kind) {
      case 'requestVoteRequest':
        this.#vote(message.term, from, from)
        break
      case 'requestVoteResponse':
        if (message.voteGranted) this.#vote(message.term, from, to)
        break
      case 'appendEntriesRequest':
        this.#leads(message.term, from)
        for (const { index, term, command } of message.entries) {
          this.#entry(from, index, term, utf8Decode(command) ?? '(bytes)')
        }
        break
      default:
        break
    }
  }

  #speaksOf(server: number, term: number): void {
    const known = this.#terms[server]
    if (known === undefined) return
    const now = this.#now()
    const lowest = now - known.since > disorderMs ? known.term : known.before
    if (term < lowest) this.#blame('R9', server, `uses term ${term} after term ${lowest}`)
    if (term <= known.term) return
    known.before = lowest
    known.term = term
    known.since = now
  }

  #vote(term: number, voter: number, candidate: number): void {
    const votes = this.#votes.get(term) ?? new Map<number, number>()
    this.#votes.set(term, votes)
    const before = votes.get(voter)
    if (before === undefined) votes.set(voter, candidate)
    else if (before !== candidate) {
      const [one, other] = [before, candidate].map((server) => this.#ids[server])
      this.#blame('R5', voter, `votes for ${one} and for ${other} in term ${term}`)
    }
  }

  #leads(term: number, server: number): void {
    const known = this.#leaders.get(term)
    if (known === undefined) {
      this.#leaders.set(term, server)
      this.leader = server
      const votes = [...(this.#votes.get(term)?.values() ?? [])]
      const own = votes.filter((candidate) => candidate === server).length
      if (2 * own > this.#ids.length) return
      this.#blame('R12', server, `leads term ${term} with ${own} of ${this.#ids.length} votes`)
    } else if (known !== server) {
      this.#blame('R16', server, `leads term ${term}, but ${this.#ids[known]} leads it already`)
    }
  }

  #entry(server: number, index: number, term: number, command: string): void {
    const key = `${index}/${term}`
    const known = this.#entries.get(key)
    if (known === undefined) this.#entries.set(key, command)
    else if (known !== command) {
      const what = `has ${command} as entry ${index} of term ${term}, which was ${known} before`
      this.#blame('R16', server, what)
    }
  }

  #blame(rule: Rule, server: number, what: string): void {
    const key = `${rule}/${server}`
    if (!this.#blames.has(key))
      this.#blames.set(key, new Blame(rule, `${this.#ids[server]} ${what}`))
  }
}

/*
 * The sender's name inside a datagram: LeaderId or CandidateName. Behind a relay, the other servers
 * use a different address for each server, so the relay replaces the name. All other bytes stay the
 * same, including unknown fields.
 */

/** By the number of the message in Raft: the number of its field LeaderId or CandidateName. */
const places: ReadonlyMap<number, number> = new Map([
  [1, 5],
  [3, 4],
])

/**
 * Replaces the sender's name `from` by `to`. Returns the same bytes if the datagram has another
 * name.
 */
export function withSpeaker(bytes: Uint8Array, from: string, to: string): Uint8Array {
  return replaced(bytes, (member, content) => {
    const renamed = replaced(content, (field, name) => {
      return field === places.get(member) && utf8Decode(name) === from ? utf8Encode(to) : null
    })
    return renamed === content ? null : renamed
  })
}

/**
 * Replaces the content of those fields for which `contentOf` returns bytes. Invalid bytes stay as
 * they are; the receiver will report them.
 */
function replaced(
  bytes: Uint8Array,
  contentOf: (field: number, content: Uint8Array) => Uint8Array | null,
): Uint8Array {
  const parts: Uint8Array[] = []
  let isSame = true
  const reader = new StrictReader(bytes)
  try {
    while (reader.pos < reader.len) {
      const start = reader.pos
      const tag = reader.uint32()
      const hasLength = tag % 8 === 2
      const content = hasLength ? contentOf(Math.floor(tag / 8), reader.bytes()) : null
      if (!hasLength) reader.skipType(tag % 8)
      if (content === null) parts.push(bytes.subarray(start, reader.pos))
      else {
        isSame = false
        parts.push(Uint8Array.from([...varint(tag), ...varint(content.length)]), content)
      }
    }
  } catch {
    return bytes
  }
  return isSame ? bytes : concatBytes(parts)
}

function varint(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(Math.floor(value / 0x80))]
}
