/** etcd's service `Maintenance`, and gRPC's service `Health`. */
import { once } from 'node:events'
import { type Call, GrpcError, type ServerStreamingCall, Status } from '@kontiki/grpc'
import { KontikiError, openAdmin } from 'kontiki'
import { decode, encode, type Message } from '../protocol/messages.ts'
import { alarmsOf, handleAlarm, kindOf } from './alarms.ts'
import type { EtcdBackend, Methods } from './backend.ts'
import { votersOf } from './cluster.ts'
import { etcdError } from './errors.ts'
import { hashOf } from './hashes.ts'
import { idOf } from './ids.ts'
import type { Requester } from './requester.ts'
import { sendSnapshot } from './snapshots.ts'

/** The etcd version that this API reports. Clients use it to select features. */
export const version = '3.6.14'
export const minorVersion = '3.6.0'

/** The encoded responses of gRPC's service `Health`. */
const servingResponse = encode('HealthCheckResponse', { status: 1 })
const notServingResponse = encode('HealthCheckResponse', { status: 2 })

/** Returns the handlers of gRPC's `Health`, which clients and load balancers call. */
function healthMethods({ store }: EtcdBackend): Methods {
  const response = (): Uint8Array => {
    return store.copy === 'current' ? servingResponse : notServingResponse
  }
  return {
    '/grpc.health.v1.Health/Check': {
      unary: (request) => {
        if (decode('HealthCheckRequest', request).service === '') return response()
        throw new GrpcError(Status.NOT_FOUND, 'unknown service')
      },
    },
    '/grpc.health.v1.Health/Watch': {
      serverStreaming: async (_, call) => {
        let sent: Uint8Array | null = null
        const report = (): void => {
          if (response() === sent) return
          sent = response()
          call.write(sent)
        }
        report()
        store.catchUpListeners.add(report)
        if (!call.signal.aborted) await once(call.signal, 'abort')
        store.catchUpListeners.delete(report)
      },
    },
  }
}

export function statusMethods(member: EtcdBackend): Methods {
  return {
    ...healthMethods(member),
    '/etcdserverpb.Maintenance/Status': member.unary('StatusRequest', async () => {
      // A member without a copy names the reason at once, and reports no revision.
      const whyMissing = member.store.copy === 'missing' ? member.store.whyNotCurrent : null
      if (whyMissing === null) await member.replayed()
      const { term, leaderId, commitIndex, lastApplied } = member.server.status()
      const { heldBytes, bytes, quotaBytes, revision } = member.machine.describe()
      const errors = leaderId === null ? ['etcdserver: no leader'] : []
      if (whyMissing !== null) errors.push(whyMissing)
      errors.push(
        ...alarmsOf(member).map((one) => `memberID:${one.memberID} alarm:${kindOf(one)} `),
      )
      return encode('StatusResponse', {
        header: member.header(whyMissing === null ? revision : 0),
        version,
        // Never report 0, because etcdctl 3.6 divides by this size.
        dbSize: Math.max(heldBytes, bytes, 1),
        dbSizeInUse: Math.max(bytes, 1),
        dbSizeQuota: quotaBytes,
        leader: leaderId === null ? 0n : idOf(leaderId),
        raftIndex: commitIndex,
        raftTerm: term,
        raftAppliedIndex: lastApplied,
        errors,
        isLearner: member.isLearner,
        storageVersion: minorVersion,
        downgradeInfo: {},
      })
    }),
    '/etcdserverpb.Maintenance/Defragment': member.unary('DefragmentRequest', async (_, call) => {
      await member.timeSlice(call, member.machine.defragment())
      return encode('DefragmentResponse', {})
    }),
    '/etcdserverpb.Maintenance/Hash': member.unary('HashRequest', async (_, call) => {
      await member.replayed()
      const { revision } = member.machine.watches
      const hash = await member.timeSlice(call, hashOf(member, revision))
      return encode('HashResponse', { header: member.header(revision), hash })
    }),
    '/etcdserverpb.Maintenance/HashKV': member.unary('HashKVRequest', async (request, call) => {
      await member.replayed()
      const { revision: current, compactRevision } = member.machine.watches
      const revision = request.revision > 0 ? request.revision : current
      return encode('HashKVResponse', {
        header: member.header(current),
        hash: await member.timeSlice(call, hashOf(member, revision)),
        compact_revision: compactRevision,
        hash_revision: revision,
      })
    }),
    '/etcdserverpb.Maintenance/Snapshot': member.serverStreaming('SnapshotRequest', (_, call, by) =>
      sendBackup(member, call, by),
    ),
    '/etcdserverpb.Maintenance/MoveLeader': member.unary('MoveLeaderRequest', (request, call, by) =>
      moveLeader(member, request.targetID, call, by),
    ),
    '/etcdserverpb.Maintenance/Alarm': member.unary('AlarmRequest', async (request, _, by) => {
      const alarms = await handleAlarm(member, by, request)
      return encode('AlarmResponse', { header: member.header(member.revision), alarms })
    }),
    '/etcdserverpb.Maintenance/Downgrade': member.unary('DowngradeRequest', refuseDowngrade),
  }
}

async function sendBackup(
  member: EtcdBackend,
  call: ServerStreamingCall,
  by: Requester,
): Promise<void> {
  await requireNewestData(member)
  by.require('root')
  const others = member.machine.features.active?.names.flatMap((name) => {
    return /^machines\.([\w-]+)@/.exec(name)?.[1] ?? []
  })
  if (others?.length) {
    const problem = `a snapshot in etcd's format has only keys, and would lack ${others.join(', ')}`
    throw etcdError(Status.FAILED_PRECONDITION, `${problem}; use 'kontiki backup' instead`)
  }
  await sendSnapshot(member.machine, member.server.status().lastApplied, call, votersOf(member))
}

const notLoadedMessage =
  'this member has not reached a majority since its start, so a snapshot would lack data; ' +
  "start the other members, or use 'kontiki recover' if they are lost"

/**
 * Resolves when this member has applied every completed change. Without a leader, the applied data
 * is accepted as it is, because etcd's disaster recovery takes snapshots without a majority.
 */
async function requireNewestData(member: EtcdBackend): Promise<void> {
  const isLoaded = (): boolean => !member.mayBeOlder && member.server.status().lastApplied > 0
  if (member.leaderId === null && isLoaded()) return
  try {
    await member.confirm()
  } catch (error) {
    if (member.leaderId !== null) throw error
    // With the code UNAVAILABLE, etcdctl would try again without showing the text.
    if (!isLoaded()) throw etcdError(Status.FAILED_PRECONDITION, notLoadedMessage)
  }
}

/** The fraction of the client's timeout that a transfer gets, so that its error arrives in time. */
const transferTimeoutFraction = 0.9

/** Transfers the leadership to the member with this id, and resolves when that member leads. */
async function moveLeader(
  { server, guard }: EtcdBackend,
  id: bigint,
  call: Call,
  by: Requester,
): Promise<Uint8Array> {
  const { signal, remoteAddress: address } = call
  const { role, voters } = server.status()
  if (role !== 'leader') throw etcdError(Status.FAILED_PRECONDITION, 'not leader')
  const target = voters.find((name) => idOf(name) === BigInt.asUintN(64, id))
  if (target === undefined) throw etcdError(Status.FAILED_PRECONDITION, 'bad leader transferee')
  const admin = openAdmin({ ...(await by.admin('root')), signal })
  try {
    const timeoutMs = Math.max(1, Math.floor(transferTimeoutFraction * call.timeLeftMs))
    await admin.transferLeadership(target, timeoutMs < 2 ** 31 ? { timeoutMs } : {})
    guard.onMembers('MoveLeader', by.principal, { address, member: target })
    return encode('MoveLeaderResponse', {})
  } catch (error) {
    if (!(error instanceof KontikiError)) throw error
    if (error.code === 'REFUSED') throw etcdError(Status.FAILED_PRECONDITION, error.message)
    if (error.code !== 'TIMEOUT') throw error
    // Use etcd's status code and wording. With UNAVAILABLE, etcd's client would retry.
    const text = `request timed out, leader transfer took too long: ${error.message}`
    throw etcdError(Status.UNKNOWN, text)
  } finally {
    await admin.close()
  }
}

const cancelDowngradeAction = 2

/** Refuses a downgrade with etcd's errors: no etcd version can read Kontiki's data. */
async function refuseDowngrade(request: Message<'DowngradeRequest'>): Promise<never> {
  if (request.action === cancelDowngradeAction) {
    throw etcdError(Status.FAILED_PRECONDITION, 'no inflight downgrade job')
  }
  const isVersion = /^\d+\.\d+(\.\d+)?$/.test(request.version)
  const problem = isVersion
    ? 'invalid downgrade target version'
    : 'wrong downgrade target version format'
  throw etcdError(Status.INVALID_ARGUMENT, problem)
}
