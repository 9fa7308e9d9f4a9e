/** The kinds of requests that `stalls` measures. */
import type { Given } from '@kontiki/server/internal/etcd/index.js'
import type { Admin } from 'kontiki'
import type { CountingClient } from './client.ts'
import type { Content, ServerState } from './server.ts'

export interface Trial {
  /** The number of keys, leases or entries. */
  readonly size: number
  /** Connected to the leader. */
  readonly client: CountingClient
  readonly admin: Admin
  readonly leader: ServerState
  readonly follower: ServerState
}

export interface Kind {
  readonly content: Content
  /** Makes the request. Resolves with the length of the response, if that grows with the size. */
  readonly run: (trial: Trial) => Promise<unknown>
  /** A response with fewer bytes for each key is incomplete. */
  readonly bytesEach?: number
  /** Whether the next kind needs new servers. */
  readonly changesContent?: true
  /** The number of terms that the request itself begins. */
  readonly terms?: number
}

const all = { key: Buffer.from('k/'), range_end: Buffer.from('k0') }

/** The key and the value of an entry. */
const entryBytes = 112

/* The enums of etcd. */
const [byModRevision, byValue] = [3, 4]
const [ascending, descending] = [1, 2]
const greater = 1

function range({ client }: Trial, more: Given<'RangeRequest'> = {}): Promise<number> {
  return client.call('KV/Range', 'RangeRequest', { ...all, ...more })
}

function deleteAll({ client }: Trial, prev_kv = false): Promise<number> {
  return client.call('KV/DeleteRange', 'DeleteRangeRequest', { ...all, prev_kv })
}

/** Compares all keys, reads them, and makes these changes. */
function transact({ client }: Trial, ...changes: Given<'RequestOp'>[]): Promise<number> {
  const compare = [{ ...all, result: greater, version: 0 }]
  const success = [{ request_range: all }, ...changes]
  return client.call('KV/Txn', 'TxnRequest', { compare, success })
}

function snapshot({ admin, leader }: Trial): Promise<unknown> {
  return admin.takeSnapshot(leader.address, { timeoutMs: 60_000 })
}

const ofKeys = { content: 'keys', bytesEach: entryBytes } as const

export const kinds: Readonly<Record<string, Kind>> = {
  range: { ...ofKeys, run: range },
  'sort-by-revision': {
    ...ofKeys,
    run: (trial) => range(trial, { sort_target: byModRevision, sort_order: descending }),
  },
  'sort-by-value': {
    ...ofKeys,
    run: (trial) => range(trial, { sort_target: byValue, sort_order: ascending }),
  },
  filter: {
    content: 'keys',
    bytesEach: entryBytes / 2,
    run: (trial) => range(trial, { min_mod_revision: Math.floor(trial.size / 2) }),
  },
  gateway: {
    ...ofKeys,
    run: ({ client }) => client.post('kv/range', { key: 'ay8=', range_end: 'azA=' }),
  },
  'reading-txn': { ...ofKeys, run: transact },
  'writing-txn': {
    ...ofKeys,
    run: (trial) => transact(trial, { request_put: { key: Buffer.from('other') } }),
  },
  snapshot: { content: 'keys', run: snapshot },
  delete: { content: 'keys', changesContent: true, run: deleteAll },
  'delete-with-previous': { ...ofKeys, changesContent: true, run: (one) => deleteAll(one, true) },
  watch: {
    ...ofKeys,
    changesContent: true,
    run: (trial) => trial.client.watch({ ...all, prev_kv: true }, () => deleteAll(trial)),
  },
  'old-revision': {
    ...ofKeys,
    content: 'history',
    run: (trial) => range(trial, { revision: 1 + trial.size }),
  },
  compaction: {
    content: 'history',
    changesContent: true,
    async run({ client, size }) {
      await client.call('KV/Compact', 'CompactionRequest', { revision: 1 + 2 * size })
      await client.call('Maintenance/Defragment', 'DefragmentRequest', {})
    },
  },
  'lease-end': {
    content: 'leased keys',
    changesContent: true,
    run: ({ client }) => client.call('Lease/LeaseRevoke', 'LeaseRevokeRequest', { ID: 1n }),
  },
  'lease-list': {
    content: 'leases',
    bytesEach: 4,
    run: ({ client }) => client.call('Lease/LeaseLeases', 'LeaseLeasesRequest', {}),
  },
  'lease-snapshot': { content: 'leases', run: snapshot },
  'role-change': {
    content: 'leases',
    terms: 1,
    async run({ admin, client, follower }) {
      await admin.transferLeadership(follower.id)
      await client.call('Lease/LeaseTimeToLive', 'LeaseTimeToLiveRequest', { ID: 1n })
    },
  },
  'large-values': { content: 'large values', bytesEach: 1_100_000, run: range },
  'machine-snapshot': { content: 'machine', run: snapshot },
}
