/**
 * The clients of a torture run, and the requests that they choose. A client has one session with
 * several concurrent operations. From time to time it is replaced by one with new connections.
 */

import { KontikiError, OptionError } from 'kontiki'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { defaultRange, everyKey, type Operation } from 'kontiki/internal/store/machine/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import { sleepUnlessAborted } from '../process/index.ts'
import type { Recorder } from './recorder.ts'

/**
 * The kinds of clients, assigned round-robin. A `hasty` client has short timeouts, and is sometimes
 * closed mid-operation and replaced. A `patient` client waits for each answer, and is never
 * replaced. A `reader` is a hasty client that only reads, from one random server, whether or not
 * that server is the leader.
 */
const behaviours = ['hasty', 'patient', 'reader', 'hasty'] as const

/** The environment that all clients of a run share. */
export interface ClientEnvironment {
  /** The addresses of the servers, as `host:port`. */
  readonly servers: readonly string[]
  readonly recorder: Recorder
  readonly report: (problem: string) => void
  /** The duration of the run. */
  readonly seconds: number
  /** Returns the revision that all watches have reached. Compacting up to it is safe. */
  readonly watchedRevision: () => number
}

/** Number of concurrent operations of one client. */
const concurrentOperations = 3
/** The timeouts of hasty clients: from too short for a healthy cluster to several elections. */
const hastyTimeoutsMs = [20, 100, 300, 1000, 2000] as const
/** The timeout of patient clients: longer than all faults and the recovery from them. */
const patientTimeoutMs = 120_000
/** The range for the number of operations after which a hasty client is replaced. */
const operationsPerClientMin = 50
const operationsPerClientMax = 600
/** Maximum pause between two sequential operations, for a few hundred operations per second. */
const thinkTimeMaxMs = 20
/** Runs longer than this slow their clients down, because all operations stay in memory. */
const fullSpeedSeconds = 240
/** The keys are few, so that clients compete for them. */
const keysInUse = Array.from({ length: 6 }, (_, number) => utf8Encode(`store/${number}`))

export class TortureClient {
  readonly #name: string
  readonly #behaviour: (typeof behaviours)[number]
  readonly #random: Random
  readonly #environment: ClientEnvironment
  #client: StoreClient
  #operationsLeft = 0
  #lastSerial = 0
  /** How many store clients this object has opened, including the current one. */
  clientsOpened = 0

  constructor(slot: number, random: Random, environment: ClientEnvironment) {
    this.#name = `c${slot + 1}`
    this.#behaviour = behaviours[slot % behaviours.length] ?? 'hasty'
    this.#random = random.fork(this.#name)
    this.#environment = environment
    this.#client = this.#replacementClient()
  }

  /** Runs until `over` is aborted, and waits for the operations in progress. */
  async run(over: AbortSignal): Promise<void> {
    const lanes = Array.from({ length: concurrentOperations }, (_, lane) =>
      this.#runLoop(lane, over),
    )
    await Promise.all(lanes)
    await this.#client.close()
  }

  async #runLoop(lane: number, over: AbortSignal): Promise<void> {
    const { recorder, report, seconds } = this.#environment
    const pauseMaxMs = Math.round(thinkTimeMaxMs * Math.max(1, seconds / fullSpeedSeconds))
    const name = `${this.#name}.${lane}`
    const random = this.#random.fork(name)
    const isPatient = this.#behaviour === 'patient'
    while (!over.aborted) {
      if (!isPatient) this.#countOperation()
      const timeoutMs = isPatient ? patientTimeoutMs : random.pick(hastyTimeoutsMs)
      const request = this.#pickRequest(random)
      const error = await recorder.perform(name, this.#client, request, timeoutMs)
      if (error !== null && (isPatient || !isCausedByFault(error))) {
        report(`${name} got no valid answer to a ${request.kind}: ${error.message}`)
      }
      await sleepUnlessAborted(over, random.integer(0, pauseMaxMs))
    }
  }

  /** Picks a random request. It writes a unique serial number, which identifies its effect. */
  #pickRequest(random: Random): Operation {
    const [first, second, third] = random.shuffle(keysInUse) as [Uint8Array, Uint8Array, Uint8Array]
    this.#lastSerial += 1
    const serial = utf8Encode(`${this.#name}-${this.#lastSerial};`)
    const put = { ...putOf(first, serial, 0n), withPrevious: true }
    const keys = { kind: 'key', key: third } as const
    const remove = { kind: 'delete', keys, withPrevious: true } as const
    const range = { ...defaultRange, keys: random.pick([keys, everyKey]) }
    if (this.#behaviour === 'reader') return range
    if (random.chance(0.5)) return random.pick([put, put, remove, range, range])
    const conditions = [this.#environment.recorder.seen.condition(first, random)]
    const success = [put, putOf(second, serial, 0n), remove].slice(0, random.integer(1, 3))
    return { kind: 'transaction', conditions, success, failure: [range] }
  }

  #countOperation(): void {
    this.#operationsLeft -= 1
    if (this.#operationsLeft > 0) return
    // Concurrent operations may be in progress. Closing the client settles each of them.
    void this.#client.close()
    this.#client = this.#replacementClient()
  }

  #replacementClient(): StoreClient {
    const { servers } = this.#environment
    this.#operationsLeft = this.#random.integer(operationsPerClientMin, operationsPerClientMax)
    this.clientsOpened += 1
    const known = this.#behaviour === 'reader' ? [this.#random.pick(servers)] : servers
    return new StoreClient({ servers: known })
  }
}

/** Whether an injected fault explains the error. A refusal never counts: all requests are valid. */
function isCausedByFault(error: Error): boolean {
  if (error.name !== 'KontikiError' || !(error instanceof KontikiError)) return false
  if (error.outcome === 'applied') return false
  return error.code !== 'BAD_ANSWER' && error.code !== 'REFUSED'
}

const compactEveryMs = 30_000

/** Compacts the store periodically, as servers rarely stay up long enough to do it themselves. */
export async function compactHistory(
  { servers, watchedRevision }: ClientEnvironment,
  over: AbortSignal,
): Promise<void> {
  const client = new StoreClient({ servers })
  for (;;) {
    await sleepUnlessAborted(over, compactEveryMs)
    if (over.aborted) return client.close()
    // A failed compaction is ignored: the next one covers its revisions too.
    await client.propose({ kind: 'compact', revision: watchedRevision() }).catch(() => {})
  }
}

const leaseSeconds = 3
const longestHoldMs = 8000

/** Holds one lease after another. Half of them are revoked, and the others expire. */
export async function holdLeases(
  { servers, recorder, report }: ClientEnvironment,
  random: Random,
  over: AbortSignal,
): Promise<void> {
  for (let number = 1; !over.aborted; number++) {
    const client = new StoreClient({ servers })
    try {
      const lease = await client.leases.open(leaseSeconds)
      // The lease may expire at any time from now on. Record that as an unanswered revocation.
      recorder.call(`lease ${number}`, { kind: 'revokeLease', leaseId: lease.id, term: null })
      const key = utf8Encode(`lease/${number}`)
      const put = putOf(key, key, lease.id)
      // The put may fail: without a leader, the lease can expire before the key is written.
      if ((await recorder.perform('leases', client, put, longestHoldMs)) !== null) continue
      await sleepUnlessAborted(over, random.integer(0, longestHoldMs))
      const { count } = await client.range({ ...defaultRange, keys: { kind: 'key', key } })
      if (count === 0 && !lease.signal.aborted) {
        report(`a key was deleted while its lease ${lease.id} was renewed`)
      }
      if (random.chance(0.5)) await lease.close()
    } catch (error) {
      if (!(error instanceof KontikiError) || error instanceof OptionError) throw error
    } finally {
      await client.close()
    }
  }
}
