/**
 * A simulated client of the store: the real client library in its own process, which sends one
 * request after another and keeps its leases alive. Sometimes it ends, with or without closing its
 * session, and a new client replaces it. This file also generates the random requests.
 */
import { latin1Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { ClientCore, channelsOver, clientOptions } from 'kontiki/internal/consensus/client/index.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  type Condition,
  type DeleteRequest,
  defaultRange,
  encodeStoreRequest,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type Operation,
  type PutRequest,
  type RangeRequest,
  type StoreCommand,
  type StoreQuery,
  type StoreResult,
  type TransactionRequest,
} from 'kontiki/internal/store/machine/index.js'
import type { ClusterProcess } from '../time/process.ts'
import { type Clients, type ClientsOptions, clientProcess } from './clients.ts'
import type { World } from './world.ts'

/** Longest time to live of a lease. */
export const ttlSecondsMax = 3

/** Chance that a client stops renewing a lease, so that it ends. */
const abandonLeaseChance = 0.1

export class SimClient {
  readonly name: string
  readonly #world: World
  readonly #options: ClientsOptions
  readonly #requestGenerator: RequestGenerator
  readonly #clients: Clients
  readonly #random: Random
  readonly #readChance: number
  #startCount = 0
  #process: ClusterProcess
  #core: ClientCore
  #seenStore = new ClientStoreView()
  /** The leases that this client renews. */
  #leases = new Set<bigint>()

  constructor(world: World, name: string, clients: Clients, random: Random) {
    const options = world.options.clients as ClientsOptions
    this.#world = world
    this.name = name
    this.#options = options
    this.#requestGenerator = new RequestGenerator(random.fork('requests'), options)
    this.#clients = clients
    this.#random = random
    this.#readChance = random.pick([options.readChance, options.readChance, 0.05, 1])
    this.#process = clientProcess(world, name)
    this.#core = this.#startProcess()
  }

  /** Number of operations that are not settled. */
  get outstanding(): number {
    return this.#core.outstanding
  }

  /** Sends a random request. Sometimes the client ends after it. */
  ask(): void {
    if (this.#random.chance(this.#readChance)) this.#read()
    else this.#write()
    if (this.#random.chance(this.#options.endChance)) this.#restart()
  }

  /** Closes the client. Operations in progress fail. */
  close(): void {
    this.#core.close()
  }

  #write(): void {
    const session = !this.#random.chance(this.#options.sessionlessChance)
    const [seenStore, leases] = [this.#seenStore, this.#leases]
    const draw = (serial: number): StoreCommand => {
      return this.#requestGenerator.command(serial, seenStore, [...leases])
    }
    const { request, command, done } = this.#clients.write(this.name, draw, session)
    const process = this.#process
    const timeoutMs = this.#drawTimeoutMs()
    const operation = this.#core.request(command, { timeoutMs, session }, (result) => {
      const answer = done(result)
      if (answer === null || process.isGone) return
      seenStore.learn(answer)
      if (answer.kind === 'error' && answer.code === 'leaseNotFound') leases.clear()
      if (answer.kind !== 'done') return
      if (request.kind === 'revokeLease') leases.delete(request.leaseId)
      if (request.kind !== 'grantLease') return
      leases.add(request.leaseId)
      this.#keepLeaseAlive(request.leaseId, request.ttlSeconds * 1000)
    })
    this.#sometimesAbort(operation)
  }

  #read(): void {
    const consistency = this.#random.pick(this.#options.consistencies)
    const seenStore = this.#seenStore
    const request = this.#requestGenerator.query(seenStore)
    const { done } = this.#clients.read(this.name, request, consistency)
    const timeoutMs = this.#drawTimeoutMs()
    const query = encodeStoreRequest(request)
    const operation = this.#core.query(query, { consistency, timeoutMs }, (result) => {
      const answer = done(result)
      if (answer !== null) seenStore.learn(answer)
    })
    this.#sometimesAbort(operation)
  }

  /** Renews a lease until the client ends, abandons the lease, or learns that it has expired. */
  #keepLeaseAlive(leaseId: bigint, ttlMs: Milliseconds): void {
    const [process, core, leases] = [this.#process, this.#core, this.#leases]
    process.at(this.#world.now + ttlMs / 3, () => {
      const isOver = this.#world.now >= this.#world.options.safetyMs
      if (isOver || !leases.has(leaseId) || this.#random.chance(abandonLeaseChance)) return
      const { done } = this.#clients.renew(this.name, leaseId)
      const query = encodeStoreRequest({ kind: 'renewLease', leaseId })
      core.query(query, { timeoutMs: ttlMs }, (result) => {
        const hasEnded = done(result)
        if (hasEnded) leases.delete(leaseId)
        else if (!process.isGone) this.#keepLeaseAlive(leaseId, ttlMs)
      })
    })
  }

  #drawTimeoutMs(): number {
    const { timeoutMs, hurryChance } = this.#options
    return timeoutMs * (this.#random.chance(hurryChance) ? 0.1 * this.#random.float() : 1)
  }

  #sometimesAbort(operation: { cancel(): void }): void {
    const { abortChance, timeoutMs } = this.#options
    if (!this.#random.chance(abortChance)) return
    this.#process.at(this.#world.now + timeoutMs * this.#random.float() ** 3, () => {
      operation.cancel()
    })
  }

  #restart(): void {
    const process = this.#process
    const vanish = (): void => {
      process.isGone = true
      this.#world.connections.ended(process, 'kill')
    }
    if (this.#random.chance(0.5)) this.#core.close(vanish)
    else vanish()
    this.#core = this.#startProcess()
  }

  #startProcess(): ClientCore {
    const { connections, serverIds } = this.#world
    this.#startCount += 1
    const random = this.#random.fork(`life ${this.#startCount}`)
    this.#process = clientProcess(this.#world, this.name)
    this.#seenStore = new ClientStoreView()
    this.#leases = new Set()
    const servers = serverIds.map((id) => ({ id, address: addressOf(id) }))
    const { client, service } = this.#options
    // Sometimes the interval is above the session timeout, so that sessions expire.
    const timeoutMs = service.sessions?.sessionTimeoutMs ?? 0
    const keepAliveIntervalMs = timeoutMs * random.pick([0.3, 0.3, 3])
    return new ClientCore({
      openChannel: channelsOver(connections.dialer(this.#process)),
      clock: this.#process,
      random,
      servers,
      options: clientOptions({ ...client, keepAliveIntervalMs }),
      preferred: random.chance(0.5) ? addressOf(random.pick(serverIds)) : null,
      trace: (event) => this.#clients.observer.told(event),
    })
  }
}

/** The address at which clients find a server, whatever the configuration says. */
export function addressOf(id: string): string {
  return `${id}:1`
}

/**
 * The keys and revisions that a client has seen. The client builds the conditions of its
 * transactions and its reads of old revisions from them.
 */
export class ClientStoreView {
  revision = 1
  /** The entries that the client has read, by their keys as text. They may be outdated. */
  readonly #entries = new Map<string, KeyValue>()

  /** Draws a transaction condition on a key, based on the client's last read of that key. */
  condition(key: Uint8Array, random: Random): Condition {
    const keys = keyRange(key)
    const comparison = random.chance(0.9) ? 'equal' : 'notEqual'
    const entry = this.#entries.get(latin1Decode(key))
    if (entry === undefined) return { keys, comparison, target: 'createRevision', operand: 0 }
    const target = random.pick(['modRevision', 'modRevision', 'version', 'value'] as const)
    if (target === 'value') return { keys, comparison, target, operand: entry.value }
    return { keys, comparison, target, operand: entry[target] }
  }

  learn(result: StoreResult): void {
    if (result.kind === 'error') return
    this.revision = Math.max(this.revision, result.revision)
    if (result.kind === 'transaction') for (const one of result.results) this.learn(one)
    if (result.kind !== 'range') return
    for (const entry of result.entries) this.#entries.set(latin1Decode(entry.key), entry)
  }
}

// Generates random requests. Every value contains the serial number of its command.

const allKeys: KeyRange = keysWithPrefix(utf8Encode('k'))

/** The kinds of commands to draw from. Repeating a kind makes it more likely. */
const commandKinds = [
  ...(['put', 'put', 'put', 'transaction', 'transaction', 'transaction'] as const),
  ...(['delete', 'lease', 'compact'] as const),
]

class RequestGenerator {
  readonly #random: Random
  readonly #keys: readonly Uint8Array[]
  readonly #paddingMax: number

  constructor(random: Random, { keys, paddingMax }: ClientsOptions) {
    this.#random = random
    this.#keys = Array.from({ length: keys }, (_, number) => utf8Encode(`k${number}`))
    this.#paddingMax = paddingMax
  }

  /** Draws a command. `leases` are the leases that the client holds. */
  command(serial: number, seenStore: ClientStoreView, leases: readonly bigint[]): StoreCommand {
    const random = this.#random
    switch (random.pick(commandKinds)) {
      case 'put':
        return this.#drawPut(random.pick(this.#keys), `${serial},`, leases)
      case 'delete':
        return this.#drawDelete(random.chance(0.8) ? keyRange(random.pick(this.#keys)) : allKeys)
      case 'compact':
        return {
          kind: 'compact',
          revision: Math.max(0, seenStore.revision - random.integer(0, 20)),
        }
      case 'lease': {
        const [leaseId] = leases
        const isRevoked = leaseId !== undefined && random.chance(0.5)
        if (isRevoked) return { kind: 'revokeLease', leaseId, term: null }
        const ttlSeconds = random.integer(1, ttlSecondsMax)
        return { kind: 'grantLease', leaseId: BigInt(serial), ttlSeconds }
      }
      default:
        return this.#drawTransaction(serial, seenStore, leases)
    }
  }

  query(seenStore: ClientStoreView): StoreQuery {
    const random = this.#random
    if (random.chance(0.05)) return { kind: 'leases' }
    const keys = random.chance(0.7) ? keyRange(random.pick(this.#keys)) : allKeys
    const isOld = random.chance(0.2)
    const range: RangeRequest = {
      ...defaultRange,
      keys,
      revision: isOld ? Math.max(0, seenStore.revision - random.integer(0, 10)) : 0,
      limit: random.pick([0, 0, 1, 2]),
      sortBy: random.pick(['key', 'key', 'modRevision']),
      descending: random.chance(0.2),
      countOnly: random.chance(0.1),
    }
    if (random.chance(0.9)) return range
    const conditions = [seenStore.condition(random.pick(this.#keys), random)]
    return { kind: 'transaction', conditions, success: [range], failure: [] }
  }

  #drawPut(key: Uint8Array, value: string, leases: readonly bigint[]): PutRequest {
    const random = this.#random
    const keepsValue = random.chance(0.03)
    const hasLease = leases.length > 0 && random.chance(0.4)
    return {
      kind: 'put',
      key,
      value: keepsValue ? null : utf8Encode(value + '.'.repeat(this.#drawPadding())),
      leaseId: hasLease ? random.pick(leases) : random.chance(0.03) ? null : 0n,
      withPrevious: random.chance(0.3),
    }
  }

  #drawDelete(keys: KeyRange): DeleteRequest {
    return { kind: 'delete', keys, withPrevious: this.#random.chance(0.3) }
  }

  /** Draws a compare-and-swap transaction, as most users of etcd send. */
  #drawTransaction(
    serial: number,
    seenStore: ClientStoreView,
    leases: readonly bigint[],
  ): TransactionRequest {
    const random = this.#random
    const [first, second] = random.shuffle(this.#keys) as [Uint8Array, Uint8Array?]
    const success: Operation[] = [this.#drawPut(first, `${serial},`, leases)]
    if (second !== undefined && random.chance(0.5)) {
      const isDeletion = random.chance(0.3)
      const put = this.#drawPut(second, `${serial},2,`, leases)
      success.push(isDeletion ? this.#drawDelete(keyRange(second)) : put)
    }
    if (random.chance(0.2)) success.push({ ...defaultRange, keys: allKeys })
    const failure: Operation[] = [{ ...defaultRange, keys: keyRange(first) }]
    const conditions = [seenStore.condition(first, random)]
    if (random.chance(0.2)) conditions.push(seenStore.condition(random.pick(this.#keys), random))
    if (random.chance(0.9)) return { kind: 'transaction', conditions, success, failure }
    const inner: TransactionRequest = { kind: 'transaction', conditions, success, failure }
    return { kind: 'transaction', conditions: [], success: [inner], failure: [] }
  }

  /** Draws the padding of a value. Rarely it makes the command too large, to test the refusal. */
  #drawPadding(): number {
    return this.#random.chance(0.002) ? 5000 : this.#random.integer(0, this.#paddingMax)
  }
}

function keyRange(key: Uint8Array): KeyRange {
  return { kind: 'key', key }
}
