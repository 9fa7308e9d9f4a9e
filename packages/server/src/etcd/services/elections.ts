/**
 * etcd's services `Lock` and `Election`, for clients that do not implement them on transactions and
 * watches. Each candidate has a key with a lease below a name, and the oldest key wins. The keys
 * are those of `store.lock` and `store.election`, and of etcd's Go package `concurrency`.
 */
import { GrpcError, Status } from '@kontiki/grpc'
import { StoreError } from 'kontiki'
import { withAnySignal } from 'kontiki/internal/api/calls/index.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { exists, LockQueue, type Place } from 'kontiki/internal/store/locks/index.js'
import type { KeyRange, KeyValue, Operation } from 'kontiki/internal/store/machine/index.js'
import { encode, type Message } from '../protocol/messages.ts'
import { checkAlarms } from './alarms.ts'
import type { EtcdBackend, Methods } from './backend.ts'
import { keyValueOf } from './key-values.ts'
import { grantLease } from './leases.ts'
import type { Requester, ResultOf } from './requester.ts'

/** The TTL of the lease that this member grants for a candidate that brings no lease. */
const ttlSeconds = 60
const ttlMs = ttlSeconds * 1000

export function electionMethods(member: EtcdBackend): Methods {
  return {
    '/v3lockpb.Lock/Lock': member.unary('LockRequest', async ({ name, lease }, call, by) => {
      const candidacy = { name, lease, value: noBytes }
      const { revision, key } = await waitUntilElected(member, by, candidacy, call.signal)
      return encode('LockResponse', { header: member.header(revision), key })
    }),
    '/v3lockpb.Lock/Unlock': member.unary('UnlockRequest', async ({ key }, _, by) => {
      const { revision } = await by.propose(deletionOf(key), 'delete')
      return encode('UnlockResponse', { header: member.header(revision) })
    }),
    '/v3electionpb.Election/Campaign': member.unary(
      'CampaignRequest',
      async (request, call, by) => {
        const { revision, ...leader } = await waitUntilElected(member, by, request, call.signal)
        return encode('CampaignResponse', { header: member.header(revision), leader })
      },
    ),
    '/v3electionpb.Election/Proclaim': member.unary('ProclaimRequest', async (request, _, by) => {
      const { key, lease: leaseId } = leaderKeyOf(request)
      const put = { kind: 'put', key, value: request.value, leaseId, withPrevious: false } as const
      const { succeeded, revision } = await changeIfLeader(by, request, put)
      if (!succeeded) throw new GrpcError(Status.UNKNOWN, 'election: not leader')
      return encode('ProclaimResponse', { header: member.header(revision) })
    }),
    '/v3electionpb.Election/Resign': member.unary('ResignRequest', async (request, _, by) => {
      const { revision } = await changeIfLeader(by, request, deletionOf(leaderKeyOf(request).key))
      return encode('ResignResponse', { header: member.header(revision) })
    }),
    '/v3electionpb.Election/Leader': member.unary('LeaderRequest', async ({ name }, _, by) => {
      const { entries, revision } = await by.store.range(new LockQueue(by.store, name).oldest)
      const [leader] = entries
      if (leader === undefined) throw new GrpcError(Status.UNKNOWN, 'election: no leader')
      return encode('LeaderResponse', { header: member.header(revision), kv: keyValueOf(leader) })
    }),
    '/v3electionpb.Election/Observe': member.serverStreaming(
      'LeaderRequest',
      async ({ name }, call, by) => {
        for await (const [leader, revision] of observeLeaders(by, name, call.signal)) {
          const header = member.header(revision)
          call.write(encode('LeaderResponse', { header, kv: keyValueOf(leader) }))
          await call.drained()
        }
      },
    ),
  }
}

/** Yields the leader's key and the revision whenever the key changes. Compaction can skip some. */
async function* observeLeaders(
  { store }: Requester,
  name: Uint8Array,
  signal: AbortSignal,
): AsyncGenerator<[KeyValue, number]> {
  const { keys, oldest } = new LockQueue(store, name)
  let reported = 0
  for (let revision = 0; ; ) {
    try {
      const found = await store.range({ ...oldest, revision }, { signal, timeoutMs: Infinity })
      revision ||= found.revision
      const [leader] = found.entries
      if (leader !== undefined && leader.modRevision !== reported) {
        reported = leader.modRevision
        yield [leader, revision]
      }
      const watched = leader === undefined ? keys : singleKey(leader.key)
      revision = await store.watches.changed(watched, revision, signal)
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
      revision = 0
    }
  }
}

function singleKey(key: Uint8Array): KeyRange {
  return { kind: 'key', key }
}

function deletionOf(key: Uint8Array): Operation {
  return { kind: 'delete', keys: singleKey(key), withPrevious: false }
}

interface Candidacy {
  readonly name: Uint8Array
  /** The lease of the client; 0n if it has none. */
  readonly lease: bigint
  readonly value: Uint8Array
}

/** The fields of etcd's `LeaderKey`, and the revision of the store. */
interface Winner extends Omit<Candidacy, 'value'> {
  readonly key: Uint8Array
  readonly rev: number
  readonly revision: number
}

/** Waits until a candidate wins. If it has no lease, this member grants one and renews it. */
async function waitUntilElected(
  member: EtcdBackend,
  by: Requester,
  { name, value, lease }: Candidacy,
  signal: AbortSignal,
): Promise<Winner> {
  await member.replayed()
  checkAlarms(member, {
    kind: 'put',
    key: name,
    value,
    leaseId: lease,
    withPrevious: false,
  })
  if (lease !== 0n) return enqueueAndWait(by, { name, value, lease }, signal)
  const { ID: leaseId } = await grantLease(member, by, 0n, ttlSeconds)
  const { itself } = member
  const renew = () => itself.ask({ kind: 'renewLease', leaseId }, 'lease')
  const renewals = setInterval(() => renew().catch(() => {}), ttlMs / 3).unref()
  try {
    const winner = await enqueueAndWait(by, { name, value, lease: leaseId }, signal)
    await renew()
    signal.throwIfAborted()
    return winner
  } catch (error) {
    // Revoking the lease also removes a key whose put has an unknown outcome. No other call uses
    // the lease, so the revocation can wait for the next leader.
    const revocation = { kind: 'revokeLease', leaseId, term: null } as const
    itself.store.propose(revocation, { timeoutMs: ttlMs }).catch(() => {})
    throw error
  } finally {
    clearInterval(renewals)
  }
}

/** Creates the candidate's key, and waits until it is the oldest key in the lock's queue. */
async function enqueueAndWait(
  by: Requester,
  { name, value, lease }: Candidacy,
  signal: AbortSignal,
): Promise<Winner> {
  const queue = new LockQueue(by.store, name)
  const place = await queue.enter(lease, value, by.proposeSettings)
  const winner = { name, lease, key: place.key, rev: place.revision }
  // Return early if the key is first, so that a failure below cannot delete the holder's key.
  if (place.isFirst && !(place.isNew && signal.aborted)) {
    return { ...winner, revision: place.enteredAt }
  }
  const over = new AbortController()
  try {
    // Also watch the candidate's own key, so that it fails at once if its lease ends.
    const revision = await withAnySignal([signal, over.signal], (ended) => {
      const gone = queue.waitForEnd(place, ended).then(() => null)
      return Promise.race([queue.waitForTurn(place, ended), gone]).finally(() => over.abort())
    })
    if (revision !== null) return { ...winner, revision }
    throw new GrpcError(Status.UNKNOWN, 'mutex: session is expired')
  } catch (error) {
    // Delete the key, so that a client that gave up cannot win later. Do not retry the deletion: by
    // then, the client may have won with the same key in another call.
    await changeIfCandidate(by, place, deletionOf(place.key)).catch(() => {})
    throw error
  }
}

/** Executes an operation if the key of a candidate still exists. */
function changeIfCandidate(
  by: Requester,
  place: Place,
  operation: Operation,
): Promise<ResultOf<'transaction'>> {
  const branches = { success: [operation], failure: [] }
  return by.propose(
    { kind: 'transaction', conditions: [exists(place)], ...branches },
    'transaction',
  )
}

function leaderKeyOf({ leader }: Message<'ResignRequest'>): Message<'LeaderKey'> {
  if (leader !== null) return leader
  throw new GrpcError(Status.UNKNOWN, '"leader" field must be provided')
}

/** Executes an operation if the client is still the leader. */
function changeIfLeader(
  by: Requester,
  request: Message<'ResignRequest'>,
  operation: Operation,
): Promise<ResultOf<'transaction'>> {
  const { key, rev } = leaderKeyOf(request)
  return changeIfCandidate(by, { key, revision: rev }, operation)
}
