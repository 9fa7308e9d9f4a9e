/**
 * What all services of the API share: this member's store, the checks before each call, and the
 * header of each response.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import {
  type Answer,
  type BidirectionalCall,
  type Call,
  type GrpcError,
  type Method,
  type ServerStreamingCall,
  Status,
} from '@kontiki/grpc'
import { type AdminSettings, KontikiError, type TlsSetting } from 'kontiki'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import type { Steps } from 'kontiki/internal/base/steps.js'
import { servesStaleReads } from 'kontiki/internal/consensus/replica/index.js'
import { putVarint, varintLength } from 'kontiki/internal/consensus/wire/index.js'
import { certifiedUser, type StoreGuard } from 'kontiki/internal/store/access/index.js'
import {
  anonymous,
  clusterMember,
  defaultWatch,
  type StoreMachine,
} from 'kontiki/internal/store/machine/index.js'
import type { ByteServer, RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { decode, encode, type Given, type Message, type MessageName } from '../protocol/messages.ts'
import { responseOf } from '../protocol/responses.ts'
import { etcdError, noLeader, notApplied, throwEtcdError, timedOut, tooLarge } from './errors.ts'
import { clusterIdOf, idOf, nameOf, wantsVote } from './ids.ts'
import { Requester } from './requester.ts'

/** The handlers of a service by their paths. */
export type Methods = Readonly<Record<string, Method>>

/** As in etcd, a request waits for the cluster for this time and two election timeouts. */
const baseTimeoutMs = 5000

/** The methods that a learner serves. Ranges must also be serializable. */
const learnerMethods = /\/(Range|RangeStream|Status|Snapshot|Authenticate)$/

/** The methods that any user may call, subject to their handlers. All others need the role root. */
const userMethods =
  /\.(KV|Lease|Lock|Election)\/|\/(Status|Alarm|MemberList|AuthStatus|UserGet|RoleGet)$/

/** The methods that do their own authentication, and so can be called without a login. */
const optionalUserMethods = /\/(Authenticate|LeaseTimeToLive|Watch)$/

/** The maximum size of the cache of requesters. A full cache is cleared. */
const requestersMax = 10_000

function accessNeededFor({ path }: Call): 'user' | 'root' {
  return userMethods.test(path) || optionalUserMethods.test(path) ? 'user' : 'root'
}

function tokenOf(call: Call): string {
  return (call.header('token') ?? call.header('authorization'))?.replace(/^Bearer /, '') ?? ''
}

/** How long a member waits to receive an entry. The limit matters if it is partitioned. */
const entryWaitMaxMs = 1000

/** Polls until `hasArrived` returns true, but for at most {@link entryWaitMaxMs}. */
export async function waitBriefly(hasArrived: () => boolean): Promise<void> {
  const deadline = performance.now() + entryWaitMaxMs
  while (!hasArrived() && performance.now() < deadline) await delay(5)
}

/** The protobuf tag of the header in a response: field 1, length-delimited. */
const headerTag = 0x0a

/** The protobuf tag of the revision in a header: field 3, a varint. */
const revisionTag = 0x18

/** After this many election timeouts without a leader, streams that require a leader are ended. */
const leaderlessTimeoutsMax = 3

/** Adapts one member of the store for the services of etcd's API. */
export class EtcdBackend {
  readonly server: ByteServer
  readonly machine: StoreMachine
  /** The time after which a request fails if the cluster does not answer. */
  readonly timeoutMs: number
  readonly guard: StoreGuard
  readonly peers: RunningStore['peers']
  readonly #operationsMax: number | undefined
  /** The requester for this member's own requests, which pass every access check. */
  readonly itself: Requester
  readonly #anonymous: Requester
  /** One cached requester per user, so that the puts of that user's clients share batches. */
  readonly #requesters = new Map<string, Requester>()
  /** The address at which this member reaches its own peer port. */
  ownAddress: string
  readonly #tls: TlsSetting | undefined
  readonly scheme: 'http' | 'https'
  readonly store: RunningStore
  /** How often this member has learned of a new leader. */
  leaderChanges = 0
  /** Whether the common name in a client's certificate identifies a user. */
  certifiesUsers = true
  /** This member's quota. As in etcd, it applies to its clients even if the leader's is larger. */
  ownQuotaBytes: number = Infinity
  #clientUrls: readonly string[] = []
  #leaderId: string | null
  #term: number
  /** Caches that this member is a voter, which saves a call of `status` for each request. */
  #isVoter = false
  /** The timer that ends the streams that require a leader, after some time without a leader. */
  #leaderlessTimer: NodeJS.Timeout | undefined
  readonly #callsRequiringLeader = new Set<(error: GrpcError) => void>()
  /** The encoded header fields that rarely change; null if they must be encoded again. */
  #encodedHeaderPrefix: Uint8Array | null = null
  /** The read-index request that new reads share; null once it has been sent. */
  #sharedReadIndex: Promise<void> | null = null
  /** The `catchUp` promise that the writes of one event-loop turn share; null once it has begun. */
  #sharedCatchUp: Promise<void> | null = null

  constructor(member: RunningStore, tls?: TlsSetting, operationsMax?: number) {
    const { server, machine } = member
    this.ownAddress = server.address
    this.#tls = tls
    this.scheme = tls === undefined ? 'http' : 'https'
    this.server = server
    this.machine = machine
    this.store = member
    const { leaderId, term, electionTimeoutMs } = server.status()
    this.timeoutMs = baseTimeoutMs + 2 * electionTimeoutMs[0]
    this.guard = member.guard
    this.peers = member.peers
    this.#operationsMax = operationsMax
    this.itself = new Requester(this, clusterMember, member)
    this.#anonymous = new Requester(this, anonymous, member.actingFor(anonymous, operationsMax))
    this.#leaderId = leaderId
    this.#term = term
    server.on('leader', (event) => this.#leaderChanged(event.leaderId))
    server.on('added', () => {
      this.#isVoter = false
    })
    server.on('term', (event) => {
      this.#term = event.term
      this.#encodedHeaderPrefix = null
    })
  }

  /** Settings for an admin client. It gets both of this server's addresses, as one may be stale. */
  get admin(): AdminSettings {
    const { configuredAddress = this.ownAddress } = this.server.status()
    return { servers: [...new Set([this.ownAddress, configuredAddress])], tls: this.#tls }
  }

  get leaderId(): string | null {
    return this.#leaderId
  }

  get failedProposals(): number {
    return this.store.failedProposals
  }

  get isLearner(): boolean {
    if (this.#isVoter) return false
    const { id, part, cluster } = this.server.status()
    // With discovery, even a learner serves all calls, because clients cannot choose a voter.
    this.#isVoter = part === 'voter' || wantsVote(id) || cluster?.discovers === true
    // A joining server whose id has a tag is a learner already, even if its log does not show it.
    return !this.#isVoter && (part === 'learner' || (part === 'joining' && nameOf(id) !== id))
  }

  /** Whether the store may lack changes that it has had before, such as before a restart. */
  get mayBeOlder(): boolean {
    return !servesStaleReads(this.store.copy)
  }

  /** The highest revision of the store that this member has seen. */
  get revision(): number {
    return this.store.revision
  }

  /** Resolves when the store is no older than before a restart. Rejects without a majority. */
  async replayed(): Promise<void> {
    if (this.mayBeOlder) await this.confirm()
  }

  /** Returns the header of a response. A revision of 0 is left out. */
  header(revision: number): Uint8Array {
    const start = this.#encodedHeaderPrefix ?? this.#encodeHeaderPrefix()
    if (revision === 0) return start
    // The fields of a message can be in any order.
    return new ByteWriter().raw(start).byte(revisionTag).number(revision).finish()
  }

  /** Encodes a response with only a header, faster than `encode`. `revision` must not be 0. */
  headerOnlyResponse(revision: number): Uint8Array {
    const start = this.#encodedHeaderPrefix ?? this.#encodeHeaderPrefix()
    // A header has fewer than 128 bytes, so its length fits into one byte.
    const length = start.length + 1 + varintLength(revision)
    const response = new Uint8Array(2 + length)
    response[0] = headerTag
    response[1] = length
    response.set(start, 2)
    response[2 + start.length] = revisionTag
    putVarint(response, 3 + start.length, revision)
    return response
  }

  /** Encodes a response that can be large. Returns a promise only if that takes several turns. */
  respond<Name extends MessageName>(
    call: Call,
    name: Name,
    message: Given<Name>,
  ): Answer | Promise<Answer> {
    return this.timeSlice(call, responseOf(name, message))
  }

  /** Runs the first step now, the others in later event-loop turns. Rejects if the call ends. */
  timeSlice<Result>(call: Call, steps: Steps<Result>): Result | Promise<Result> {
    const first = steps.next()
    return first.done === true ? first.value : this.store.timeSlice(untilCallEnds(call, steps))
  }

  /** The URLs at which clients reach a member. */
  clientUrlsOf(serverId: string): readonly string[] {
    const isOwn = serverId === this.server.id
    return (isOwn ? this.#clientUrls : this.machine.clientUrls.get(serverId)) ?? []
  }

  /**
   * Stores this member's client URLs in the cluster. Returns false if the member closes or is
   * removed first.
   */
  async publish(urls: readonly string[]): Promise<boolean> {
    this.#clientUrls = urls
    try {
      await this.publishList(this.server.id, urls, Infinity)
      return !this.store.closed.aborted && this.server.status().part !== 'removed'
    } catch (error) {
      // If the member is closing, its next start publishes the URLs.
      if (!(error instanceof KontikiError && error.code === 'CLOSED')) throw error
      return false
    }
  }

  /** Stores a list of strings under a name in the cluster, and waits briefly to see it here. */
  async publishList(
    name: string,
    urls: readonly string[],
    timeoutMs: number = this.timeoutMs,
  ): Promise<void> {
    await this.store.propose({ kind: 'publish', serverId: name, urls }, { timeoutMs })
    // The leader can answer before it has begun to send its log to this member.
    await waitBriefly(() => isDeepStrictEqual(this.machine.clientUrls.get(name), urls))
  }

  /** Creates a unary gRPC method, which rejects a request above `bytesMax`. */
  unary<Name extends MessageName>(
    name: Name,
    handle: (request: Message<Name>, call: Call, by: Requester) => Promise<Answer>,
    bytesMax: number = Infinity,
  ): Method {
    return this.unaryOfBytes(
      (bytes, call, by) => handle(decode(name, bytes), call, by).catch(throwEtcdError),
      bytesMax,
    )
  }

  /** Like `unary`, but the handler decodes the request, and rejects with the errors of etcd. */
  unaryOfBytes(
    handle: (request: Uint8Array, call: Call, by: Requester) => Promise<Answer>,
    bytesMax: number,
  ): Method {
    return {
      unary: (bytes, call) => {
        if (bytes.length > bytesMax) throw etcdError(...tooLarge)
        this.#requireServable(call)
        return this.machine.access.isEnabled || tokenOf(call) !== '' || this.#mustWaitForUsers(call)
          ? this.#authorize(call).then((by) => handle(bytes, call, by), throwEtcdError)
          : handle(bytes, call, this.#anonymous)
      },
    }
  }

  /** Creates a server-streaming gRPC method: one request, and any number of responses. */
  serverStreaming<Name extends MessageName>(
    name: Name,
    handle: (request: Message<Name>, call: ServerStreamingCall, by: Requester) => Promise<void>,
  ): Method {
    return {
      serverStreaming: async (bytes, call) => {
        this.#requireServable(call)
        const served = this.#authorize(call).then((by) => handle(decode(name, bytes), call, by))
        await this.#rejectIfLeaderless(call, served).catch(throwEtcdError)
      },
    }
  }

  /** Creates a bidirectional gRPC method: any number of requests and responses. */
  bidirectional(handle: (call: BidirectionalCall, by: () => Requester) => Promise<void>): Method {
    return {
      bidirectional: (call) => {
        this.#requireServable(call)
        const served = this.#authorize(call).then((first) => {
          let by = first
          // A logged-in stream keeps its user even after the token expires. An anonymous stream is
          // authenticated again for each request, since access control may be enabled later.
          return handle(call, () => {
            if (by === this.#anonymous) by = this.requesterOf(call)
            // As in etcd, each lease renewal and each new watch extends the token's lifetime.
            else this.guard.tokens.renew(tokenOf(call))
            return by
          })
        })
        return this.#rejectIfLeaderless(call, served).catch(throwEtcdError)
      },
    }
  }

  /** Identifies a client by its token, or else by its certificate. Throws for an invalid token. */
  requesterOf(call: Call): Requester {
    if (!this.machine.access.isEnabled) return this.#anonymous
    const token = tokenOf(call)
    if (token === '' && !this.certifiesUsers) return this.#anonymous
    const user = token === '' ? certifiedUser(call.certifiedName) : this.guard.tokens.check(token)
    if (user.kind !== 'user') return this.#anonymous
    const key = `${user.passwordRevision} ${user.name}`
    const known = this.#requesters.get(key)
    if (known !== undefined) return known
    if (this.#requesters.size >= requestersMax) this.#requesters.clear()
    const requester = new Requester(this, user, this.store.actingFor(user, this.#operationsMax))
    this.#requesters.set(key, requester)
    return requester
  }

  /** Rejects if the client may not call the method at all. */
  async #authorize(call: Call): Promise<Requester> {
    if (this.#mustWaitForUsers(call)) await this.waitForUsers(call)
    if (this.guard.tokens.isAhead(tokenOf(call))) await this.confirm()
    if (optionalUserMethods.test(call.path)) return this.#anonymous
    const by = this.requesterOf(call)
    const needed = accessNeededFor(call)
    const isDenied = this.machine.access.refusalOf(by.principal, needed) === 'permissionDenied'
    // This member may not have applied a new user or role yet.
    if (isDenied && this.#leaderId !== null) await this.confirm()
    by.require(needed)
    return by
  }

  /** Whether a call must wait until this member's users are up to date. `Status` never waits. */
  #mustWaitForUsers(call: Call): boolean {
    return this.guard.mustWait(accessNeededFor(call)) && !call.path.endsWith('/Status')
  }

  /** Resolves when this member's users are up to date, and rejects after the time for a request. */
  async waitForUsers(call: Call): Promise<void> {
    const deadline = performance.now() + this.timeoutMs
    while (this.#mustWaitForUsers(call)) {
      if (call.signal.aborted || performance.now() > deadline) {
        // After `no leader`, Go's client ends all watches of the stream, instead of reconnecting.
        const isWatch = call.path.endsWith('/Watch')
        throw isWatch ? etcdError(Status.UNAVAILABLE, 'request timed out') : noLeader()
      }
      await delay(20)
    }
  }

  #requireServable(call: Call): void {
    if (!this.#isVoter && !learnerMethods.test(call.path)) this.requireVoter(call)
    this.requireLeader(call)
  }

  /** Throws on a learner. The status code depends on the client's version, so that it retries. */
  requireVoter(call: Call): void {
    if (!this.isLearner) return
    const isOld = /^3\.[45](\.|$)/.test(call.header('client-api-version') ?? '')
    const code = isOld ? Status.UNAVAILABLE : Status.FAILED_PRECONDITION
    throw etcdError(code, 'rpc not supported for learner')
  }

  /** Throws if there is no leader, and the client does not want to wait for one. */
  requireLeader(call: Call): void {
    if (this.#leaderId !== null || call.header('hasleader') !== 'true') return
    throw noLeader()
  }

  /**
   * Resolves when this member has applied every change that was completed before the call. Then
   * `read` is linearizable.
   */
  confirm(): Promise<void> {
    // All reads that arrive together wait for one read index.
    this.#sharedReadIndex ??= new Promise((resolve, reject) => {
      const deadline = performance.now() + this.timeoutMs
      const timer = setTimeout(() => reject(etcdError(...timedOut)), this.timeoutMs)
      queueMicrotask(() => {
        this.#sharedReadIndex = null
        this.store.afterReadIndex((isCurrent) => {
          clearTimeout(timer)
          if (isCurrent) resolve()
          else this.#confirmThroughClient(deadline - performance.now()).then(resolve, reject)
        })
      })
    })
    return this.#sharedReadIndex
  }

  /** Like `confirm`, through the member's client, which searches for the leader. */
  async #confirmThroughClient(timeoutMs: number): Promise<void> {
    const stats = await this.itself.ask({ kind: 'stats' }, 'stats', Math.max(1, timeoutMs))
    const { compactRevision, accessRevision = 0 } = stats
    await this.catchUp()
    await this.waitForCompaction(compactRevision)
    if (this.machine.access.revision >= accessRevision) return
    if (!(await this.guard.hasUsersOf(accessRevision, this.timeoutMs))) throw notApplied()
  }

  /** Resolves when this member has applied every change that its clients have seen. */
  catchUp(): Promise<void> {
    this.#sharedCatchUp ??= Promise.resolve().then(async () => {
      this.#sharedCatchUp = null
      const { revision } = this
      if (!this.hasApplied(revision)) await this.#whenApplied(revision)
    })
    return this.#sharedCatchUp
  }

  hasApplied(revision: number): boolean {
    return this.machine.watches.revision >= revision
  }

  /** Resolves when this member has compacted up to `revision`. A compaction adds no revision. */
  async waitForCompaction(revision: number): Promise<void> {
    while (this.machine.watches.compactRevision < revision) await this.#whenCompacted()
  }

  /** Waits for `served`. Rejects if the client requires a leader, and none is found in time. */
  async #rejectIfLeaderless(call: Call, served: Promise<void>): Promise<void> {
    if (call.header('hasleader') !== 'true') return served
    const { promise, reject } = createDeferred()
    this.#callsRequiringLeader.add(reject)
    try {
      await Promise.race([served, promise])
    } finally {
      this.#callsRequiringLeader.delete(reject)
    }
  }

  #leaderChanged(leaderId: string | null): void {
    this.#leaderId = leaderId
    clearTimeout(this.#leaderlessTimer)
    if (leaderId !== null) {
      this.leaderChanges += 1
      return
    }
    const { electionTimeoutMs, configuredElectionTimeoutMs } = this.server.status()
    const [, configuredMs] = configuredElectionTimeoutMs ?? electionTimeoutMs
    // A timeout that has grown under load counts only once.
    const waitMs = Math.max(leaderlessTimeoutsMax * configuredMs, electionTimeoutMs[1])
    this.#leaderlessTimer = setTimeout(() => {
      for (const end of this.#callsRequiringLeader) end(noLeader())
    }, waitMs).unref()
  }

  /** Resolves when this member, which is a follower, has applied a change. */
  async #whenApplied(revision: number): Promise<void> {
    const wait = createDeferred()
    const watch = this.machine.watches.open(
      { ...defaultWatch, fromRevision: revision },
      wait.resolve,
    )
    await this.#withTimeout(wait).finally(() => watch.close())
  }

  /** Resolves when this member has applied its next compaction. */
  async #whenCompacted(): Promise<void> {
    const wait = createDeferred()
    const listeners = this.machine.watches.onCompaction.add(wait.resolve)
    await this.#withTimeout(wait).finally(() => listeners.delete(wait.resolve))
  }

  async #withTimeout({ promise, reject }: Deferred): Promise<void> {
    const timer = setTimeout(() => reject(notApplied()), this.timeoutMs)
    await promise.finally(() => clearTimeout(timer))
  }

  #encodeHeaderPrefix(): Uint8Array {
    const clusterId = this.server.status().cluster?.clusterId ?? null
    const start = encode('ResponseHeader', {
      cluster_id: clusterIdOf(clusterId ?? ''),
      member_id: idOf(this.server.id),
      raft_term: this.#term,
    })
    if (clusterId !== null) this.#encodedHeaderPrefix = start
    return start
  }
}

function* untilCallEnds<Result>(call: Call, steps: Steps<Result>): Steps<Result> {
  for (;;) {
    yield
    call.signal.throwIfAborted()
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

interface Deferred {
  readonly promise: Promise<void>
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

function createDeferred(): Deferred {
  let resolve = (): void => {}
  let reject = (_: unknown): void => {}
  const promise = new Promise<void>((settle, fail) => {
    resolve = settle
    reject = fail
  })
  return { promise, resolve, reject }
}
