/** Random requests of etcd's API. They have few keys, values and leases, so that they interact. */
import { Random } from 'kontiki/internal/base/random.js'
import type { Given, MessageName } from '../../src/etcd/protocol/messages.ts'

/** The value of `--max-txn-ops`. */
export const operationsMax = 8

export const leaseIds: readonly bigint[] = [1n, 2n, 3n, 0x7fff_ffff_ffff_ffffn]

/** A call with one response. */
export interface Request {
  readonly method: string
  readonly types: readonly [MessageName, MessageName]
  readonly body: object
}

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
const keys = '\0 \0\0 a a\0 a/ a/1 a/2 a/3 a0 ab b b/1 b/2 c c\xff d e \x80 \xff \xff\xff'
  .split(' ')
  .map(bytes)
const values = ['', '\0', 'one', 'one!', 'two', '\xff', 'long'.repeat(100)].map(bytes)
const toTheEnd = bytes('\0')

type Range = { readonly key: Buffer; readonly range_end?: Buffer }

function contains({ key: first, range_end: end }: Range, key: Buffer): boolean {
  if (end === undefined) return key.equals(first)
  return key.compare(first) >= 0 && (end.equals(toTheEnd) || key.compare(end) < 0)
}

function request<Name extends MessageName>(method: string, name: Name, body: Given<Name>): Request {
  return { method, types: [name, name.replace('Request', 'Response') as MessageName], body }
}

export class Requests {
  readonly random: Random
  /** The state of the stores, as their answers have shown it. */
  revision = 1
  compactRevision = 0
  #shortLeases = 0n
  /** Of the current transaction: the keys that keep their value or lease, and the deletions. */
  #kept: Buffer[] = []
  #deleted: Range[] = []

  constructor(seed: string) {
    this.random = new Random(seed)
  }

  next(): Request {
    const draw = this.random.integer(1, 100)
    if (draw <= 25) return request('KV/Range', 'RangeRequest', this.#range())
    if (draw <= 50) return request('KV/Put', 'PutRequest', this.#put())
    if (draw <= 54) return request('KV/DeleteRange', 'DeleteRangeRequest', this.#deletion())
    if (draw <= 88) return request('KV/Txn', 'TxnRequest', this.#harmlessTransaction())
    return this.#ofLease()
  }

  compaction(): Request {
    const body = { revision: this.#someRevision(), physical: true }
    return request('KV/Compact', 'CompactionRequest', body)
  }

  watch(): Given<'WatchCreateRequest'> {
    const { random } = this
    return {
      ...this.#keys(),
      ...this.#sometimes(0.6, { start_revision: Math.max(0, this.#someRevision()) }),
      ...this.#sometimes(0.3, { watch_id: random.integer(1, 12) }),
      filters: [0, 1].filter(() => random.chance(0.2)),
      prev_kv: random.chance(0.5),
      fragment: random.chance(0.3),
      progress_notify: random.chance(0.3),
    }
  }

  #sometimes<Fields extends object>(probability: number, fields: Fields): Partial<Fields> {
    return this.random.chance(probability) ? fields : {}
  }

  #key(): Buffer {
    return this.random.chance(0.003) ? bytes('') : this.random.pick(keys)
  }

  #keys(rangeShare = 0.7): Range {
    const { random } = this
    const key = this.#key()
    if (!random.chance(rangeShare)) return { key }
    if (random.chance(0.3)) return { key: random.pick([key, toTheEnd]), range_end: toTheEnd }
    const end = random.pick(keys)
    const isSwapped = end.compare(key) < 0 && random.chance(0.9)
    return isSwapped ? { key: end, range_end: key } : { key, range_end: end }
  }

  /** Prefers the ends of the history. */
  #someRevision(): number {
    const { random, revision, compactRevision } = this
    if (random.chance(0.03)) return random.integer(-2, 1)
    if (random.chance(0.2)) return compactRevision + random.integer(-1, 1)
    if (random.chance(0.5)) return revision + random.integer(-20, 2)
    return random.integer(compactRevision, revision)
  }

  #range(): Given<'RangeRequest'> {
    const { random } = this
    return {
      ...this.#keys(),
      ...this.#sometimes(0.4, { limit: random.integer(-1, 6) }),
      ...this.#sometimes(0.25, { revision: this.#someRevision() }),
      ...this.#sometimes(0.4, { sort_order: random.integer(0, 2) }),
      ...this.#sometimes(0.4, { sort_target: random.integer(0, 4) }),
      ...this.#sometimes(0.08, { min_mod_revision: this.#someRevision() }),
      ...this.#sometimes(0.08, { max_mod_revision: this.#someRevision() }),
      ...this.#sometimes(0.08, { min_create_revision: this.#someRevision() }),
      ...this.#sometimes(0.08, { max_create_revision: this.#someRevision() }),
      serializable: random.chance(0.3),
      keys_only: random.chance(0.15),
      count_only: random.chance(0.1),
    }
  }

  #put(): Given<'PutRequest'> {
    const { random } = this
    const [key, ignore_value, ignore_lease] = [
      this.#key(),
      random.chance(0.06),
      random.chance(0.06),
    ]
    if (ignore_value || ignore_lease) this.#kept.push(key)
    return {
      key,
      ...this.#sometimes(ignore_value ? 0.1 : 1, { value: random.pick(values) }),
      ...this.#sometimes(ignore_lease ? 0.1 : 0.25, { lease: random.pick(leaseIds) }),
      prev_kv: random.chance(0.4),
      ignore_value,
      ignore_lease,
    }
  }

  #deletion(): Given<'DeleteRangeRequest'> {
    const range = this.#keys(0.25)
    this.#deleted.push(range)
    return { ...range, prev_kv: this.random.chance(0.5) }
  }

  /** etcd panics if a put keeps the value or lease of a key that its transaction has deleted. */
  #harmlessTransaction(): Given<'TxnRequest'> {
    for (;;) {
      this.#kept = []
      this.#deleted = []
      const transaction = this.#transaction(3)
      const isDeleted = (key: Buffer) => this.#deleted.some((range) => contains(range, key))
      if (!this.#kept.some(isDeleted)) return transaction
    }
  }

  #transaction(depth: number): Given<'TxnRequest'> {
    const { random } = this
    const some = <Item>(most: number, make: () => Item): Item[] => {
      const length = random.integer(0, random.chance(0.02) ? operationsMax + 1 : most)
      return Array.from({ length }, make)
    }
    return {
      compare: some(2, () => this.#condition()),
      success: some(3, () => this.#operation(depth)),
      failure: some(3, () => this.#operation(depth)),
    }
  }

  #operation(depth: number): Given<'RequestOp'> {
    const draw = this.random.integer(1, depth > 1 ? 500 : 400)
    if (draw === 1) return {}
    if (draw <= 150) return { request_range: this.#range() }
    if (draw <= 320) return { request_put: this.#put() }
    if (draw <= 400) return { request_delete_range: this.#deletion() }
    return { request_txn: this.#transaction(depth - 1) }
  }

  #condition(): Given<'Compare'> {
    const { random } = this
    const revision = random.chance(0.3) ? 0 : this.#someRevision()
    const operands = [
      { version: random.integer(-1, 3) },
      { create_revision: revision },
      { mod_revision: revision },
      { value: random.pick(values) },
      { lease: random.pick([0n, -1n, ...leaseIds]) },
    ]
    const target = random.integer(0, 4)
    const operand = random.chance(0.97) ? operands[target] : random.pick(operands)
    return { ...this.#keys(0.3), result: random.integer(0, 3), target, ...operand }
  }

  #ofLease(): Request {
    const { random } = this
    const [draw, ID] = [random.integer(1, 24), random.pick(leaseIds)]
    const grant = (body: Given<'LeaseGrantRequest'>) => {
      return request('Lease/LeaseGrant', 'LeaseGrantRequest', body)
    }
    // No other request uses a lease that expires.
    if (draw === 1) return grant({ ID: 100n + this.#shortLeases++, TTL: random.integer(-1, 3) })
    if (draw <= 9) return grant({ ID, TTL: random.pick([1e5, 1e6, 9e9, 9e9 + 1]) })
    if (draw <= 11) return request('Lease/LeaseRevoke', 'LeaseRevokeRequest', { ID })
    if (draw <= 14) return request('Lease/LeaseKeepAlive', 'LeaseKeepAliveRequest', { ID })
    if (draw <= 16) return request('Lease/LeaseLeases', 'LeaseLeasesRequest', {})
    const keys = random.chance(0.7)
    return request('Lease/LeaseTimeToLive', 'LeaseTimeToLiveRequest', { ID, keys })
  }
}
