/**
 * The clients of `--etcd`, which use etcd's API as Kubernetes does. Controllers change keys with
 * compare-and-swap transactions. Informers list keys in pages, and then watch them.
 */

import type { Message } from '@kontiki/server/internal/etcd/index.js'
import { concatBytes, utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Change,
  defaultRange,
  everyKey,
  type KeyRange,
  keysWithPrefix,
  type Operation,
  type RangeResult,
  type StoreResult,
} from 'kontiki/internal/store/machine/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import { sleepUnlessAborted } from '../process/index.ts'
import type { ClientEnvironment } from './client.ts'
import { CallFailure, EtcdConnection, entryOf, rangeFields } from './etcd-connection.ts'
import type { Informer } from './watches.ts'

const keysInUse = Array.from({ length: 12 }, (_, number) => utf8Encode(`store/${number}`))
const pageSize = 5
const leaseSeconds = 3
/** Maximum pause between two steps of a client, for about twenty operations per second in all. */
const thinkTimeMaxMs = 600
/** Maximum pause of the compactor and of an informer. It lets compactions overtake some watches. */
const pauseMaxMs = 8000

/** The errors that injected faults can cause. Clients of etcd recognize errors by their text. */
const faultErrors = /^$|timed out|leader changed|server stopped|not supported for learner/
const compactedMessage = 'etcdserver: mvcc: required revision has been compacted'
const leaseNotFoundMessage = 'etcdserver: requested lease not found'

/**
 * `overtaken`: watches that a compaction has cancelled. `live`: events that arrived after a watch
 * had caught up with the store.
 */
export type KubernetesCounts = Record<
  'lists' | 'watches' | 'events' | 'live' | 'overtaken' | 'compactions',
  number
>

interface Actor {
  readonly name: string
  readonly random: Random
  readonly etcd: EtcdConnection
}

export class KubernetesClients {
  readonly informers: Informer[] = []
  readonly counts: KubernetesCounts = {
    lists: 0,
    watches: 0,
    events: 0,
    live: 0,
    overtaken: 0,
    compactions: 0,
  }
  readonly #environment: ClientEnvironment
  readonly #stopSignal: AbortSignal
  #lastSerial = 0
  /** The revisions of the last compaction that was sent, and the last that was acknowledged. */
  readonly #compactionRevisions = { sent: 0, done: 0 }

  constructor(environment: ClientEnvironment, over: AbortSignal) {
    this.#environment = environment
    this.#stopSignal = over
  }

  /** Runs this many controllers and informers, and waits for the operations in progress. */
  async run(clients: number, seeds: Random): Promise<void> {
    const { servers, report } = this.#environment
    const repeat = async (name: string, step: (actor: Actor) => Promise<void>): Promise<void> => {
      const random = seeds.fork(name)
      const etcd = new EtcdConnection(servers, random.fork('servers'))
      while (!this.#stopSignal.aborted) {
        await step({ name, random, etcd })
          .catch(ignoreFaultError)
          .catch((error: Error) => report(`${name} got no valid answer: ${error.message}`))
        await sleepUnlessAborted(this.#stopSignal, random.integer(0, thinkTimeMaxMs))
      }
      etcd.disconnect()
    }
    const pairs = Array.from({ length: clients }, (_, slot) => [
      repeat(`controller ${slot + 1}`, (actor) => this.#runController(actor)),
      repeat(`informer ${slot + 1}`, (actor) => this.#runInformer(actor)),
    ])
    await Promise.all([
      ...pairs.flat(),
      repeat('leases', (actor) => this.#holdLease(actor)),
      repeat('compactor', (actor) => this.#compact(actor)),
    ])
  }

  async #perform({ name, etcd }: Actor, request: Operation): Promise<StoreResult> {
    const end = this.#environment.recorder.call(name, request)
    try {
      const result = await etcd.execute(request)
      end(result)
      return result
    } catch (error) {
      end(
        [compactedMessage, leaseNotFoundMessage].includes((error as Error).message)
          ? 'notApplied'
          : 'unknown',
      )
      throw error
    }
  }

  /** Reads a page. Returns null if its revision is compacted. */
  async #read(actor: Actor, keys: KeyRange, revision = 0): Promise<RangeResult | null> {
    const isGone = revision > 0 && revision < this.#compactionRevisions.done
    try {
      const page = await this.#perform(actor, { ...defaultRange, keys, revision, limit: pageSize })
      if (isGone) throw new Error(`revision ${revision} was read after its compaction`)
      return page as RangeResult
    } catch (error) {
      const mayBeGone = revision > 0 && revision < this.#compactionRevisions.sent
      if (mayBeGone && (error as Error).message === compactedMessage) return null
      throw error
    }
  }

  /** Reads a key and then changes it with a compare-and-swap, or sends several concurrent puts. */
  async #runController(actor: Actor): Promise<void> {
    const { name, random } = actor
    const put = (key: Uint8Array) => putOf(key, utf8Encode(`${++this.#lastSerial};`), 0n)
    if (random.chance(0.25)) {
      const puts = Array.from({ length: random.integer(2, 5) }, (_, lane) => {
        return this.#perform({ ...actor, name: `${name}.${lane}` }, put(random.pick(keysInUse)))
      })
      await Promise.all(puts.map((one) => one.catch(ignoreFaultError)))
      return
    }
    const keys = { kind: 'key', key: random.pick(keysInUse) } as const
    const operand = (await this.#read(actor, keys))?.entries[0]?.modRevision ?? 0
    await sleepUnlessAborted(this.#stopSignal, random.integer(0, thinkTimeMaxMs / 4))
    await this.#perform(actor, {
      kind: 'transaction',
      conditions: [{ keys, comparison: 'equal', target: 'modRevision', operand }],
      success: [random.chance(0.2) ? { kind: 'delete', keys, withPrevious: false } : put(keys.key)],
      failure: [{ ...defaultRange, keys }],
    })
  }

  /** Lists keys, then watches them across reconnects until a compaction cancels the watch. */
  async #runInformer(actor: Actor): Promise<void> {
    const { random, etcd } = actor
    const keys = random.pick([everyKey, keysWithPrefix(utf8Encode('store/'))])
    let page = await this.#read(actor, keys)
    const listRevision = page?.revision ?? 0
    while (page?.more && keys.kind === 'range') {
      await sleepUnlessAborted(this.#stopSignal, random.integer(0, thinkTimeMaxMs))
      const last = page.entries.slice(-1).map(({ key }) => key)
      const first = concatBytes([...last, Uint8Array.of(0)])
      page = await this.#read(actor, { ...keys, first }, listRevision)
    }
    if (page === null) return
    const informer: Informer = { keys, listRevision, revision: listRevision, checks: [] }
    this.counts.lists = this.informers.push(informer)
    while (informer.revision !== null && !this.#stopSignal.aborted) {
      const watch = { ...rangeFields(keys), start_revision: informer.revision + 1, prev_kv: true }
      const requests = [{ create_request: watch }, { progress_request: {} }]
      let hasCaughtUp = false
      const receive = (response: Message<'WatchResponse'>): void => {
        if (hasCaughtUp) this.counts.live += response.events.length
        hasCaughtUp ||= !response.created && response.events.length === 0
        this.#receive(informer, response)
      }
      await etcd.stream(['Watch', 'Watch'], requests, receive).catch(ignoreFaultError)
      const restMs = random.chance(0.2) ? pauseMaxMs : thinkTimeMaxMs
      await sleepUnlessAborted(this.#stopSignal, random.integer(0, restMs))
    }
  }

  #receive(informer: Informer, response: Message<'WatchResponse'>): void {
    const { checks } = informer
    const { sent } = this.#compactionRevisions
    if (informer.revision === null) return
    if (response.canceled) {
      const { compact_revision: at } = response
      checks.push((rules) => (at > sent ? `${at} was not compacted` : rules.compacted(at)))
      informer.revision = null
      this.counts.overtaken += 1
    } else if (response.created) this.counts.watches += 1
    else if (response.events.length === 0) {
      const at = response.header?.revision ?? 0
      const isBack = at < informer.revision
      checks.push((rules) => (isBack ? `its progress goes back to ${at}` : rules.progressed(at)))
      informer.revision = at
    }
    this.counts.events += response.events.length
    for (const [revision, changes] of groupByRevision(response)) {
      checks.push((rules) => rules.reported(revision, changes, sent))
      informer.revision = revision
    }
  }

  /** Puts keys with a lease and renews the lease. Then revokes it, or lets it expire. */
  async #holdLease(actor: Actor): Promise<void> {
    const { random, etcd } = actor
    let renewedAt = performance.now()
    const mayHaveEnded = (): boolean => performance.now() >= renewedAt + leaseSeconds * 1000
    const { ID } = await etcd.call(['Lease', 'LeaseGrant'], { TTL: leaseSeconds })
    // The lease may expire at any time from now on. Record that as an unanswered revocation.
    const revocation = { kind: 'revokeLease', leaseId: ID, term: null } as const
    this.#environment.recorder.call(`lease ${ID}`, revocation)
    const prefix = `lease/${++this.#lastSerial}/`
    const keys = keysWithPrefix(utf8Encode(prefix))
    try {
      // Two keys, to test that watches report both deletions in one message.
      for (const key of [utf8Encode(`${prefix}a`), utf8Encode(`${prefix}b`)]) {
        await this.#perform(actor, putOf(key, key, ID))
      }
      for (let left = random.integer(0, 8); left > 0; left--) {
        await sleepUnlessAborted(this.#stopSignal, (leaseSeconds * 1000) / 3)
        const sentAt = performance.now()
        const renewal = await etcd.call(['Lease', 'LeaseKeepAlive'], { ID }).catch(ignoreFaultError)
        if (renewal?.TTL === 0) throw new Error(leaseNotFoundMessage)
        if (renewal !== null) renewedAt = sentAt
      }
      if ((await this.#read(actor, keys))?.count === 0) throw new Error(leaseNotFoundMessage)
      if (random.chance(0.5)) return
      await etcd.call(['Lease', 'LeaseRevoke'], { ID })
      if ((await this.#read(actor, keys))?.count !== 0) throw new Error('a key outlives its lease')
    } catch (error) {
      if ((error as Error).message !== leaseNotFoundMessage) throw error
      if (!mayHaveEnded()) throw new Error(`lease ${ID} has ended before its time`)
    }
  }

  /** Compacts the history, then reads at the compacted revision and at the one before it. */
  async #compact(actor: Actor): Promise<void> {
    await sleepUnlessAborted(this.#stopSignal, actor.random.integer(0, pauseMaxMs))
    const revision = this.#environment.watchedRevision()
    if (revision <= this.#compactionRevisions.sent) return
    this.#compactionRevisions.sent = revision
    await actor.etcd.call(['KV', 'Compaction'], { revision })
    this.#compactionRevisions.done = revision
    this.counts.compactions += 1
    for (const at of [revision - 1, revision]) await this.#read(actor, everyKey, at)
  }
}

function ignoreFaultError(error: unknown): null {
  if (error instanceof CallFailure && faultErrors.test(error.message)) return null
  throw error
}

/** Groups adjacent events that have the same revision. */
function groupByRevision({ events }: Message<'WatchResponse'>): [number, Change[]][] {
  const groups: [number, Change[]][] = []
  for (const { type, kv, prev_kv } of events) {
    if (kv === null) continue
    const kind = type === 0 ? 'put' : 'delete'
    const change = { kind, entry: entryOf(kv), previous: prev_kv && entryOf(prev_kv) } as const
    const last = groups.at(-1)
    if (last?.[0] === kv.mod_revision) last[1].push(change)
    else groups.push([kv.mod_revision, [change]])
  }
  return groups
}
