/**
 * Access control on the native port of a store's server. Each connection has a sender: a user with
 * a password or a certificate, another member, or none. Commands and queries are prefixed with
 * their sender, and the store checks them. All other requests are checked here.
 */

import type { ByteClient, CallClock } from '../../api/calls/index.ts'
import type { GuardedServer } from '../../api/open-server/index.ts'
import { realClock } from '../../api/runtime/index.ts'
import { bytesEqual } from '../../base/bytes.ts'
import type { ServerGuard } from '../../cluster/host/index.ts'
import type { Connection } from '../../consensus/ports/index.ts'
import { leaderIdOf, type RaftState } from '../../consensus/raft/index.ts'
import {
  type ClientReplica,
  failure,
  isWatchCancellation,
  type Reply,
} from '../../consensus/replica/index.ts'
import { decodeSessionCommand } from '../../consensus/state-machine/index.ts'
import {
  type AdminQuestion,
  type ClientRequestMessage,
  type Failure,
  parseAdminQuestion,
  type RequestOf,
  responseTo,
} from '../../consensus/wire/index.ts'
import { waitForNextCommit } from '../connection/index.ts'
import {
  type AccessControl,
  anonymous,
  clusterMember,
  decodeStoreResult,
  encodeStoreRequest,
  hasPrincipal,
  type Principal,
  PrincipalPrefix,
  splitPrincipal,
} from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import { announcedAction } from '../queues/index.ts'
import { asMember, noSenderError } from './as-member.ts'
import { type PasswordSettings, Passwords, Tokens } from './logins.ts'
import { PendingUserChanges } from './pending-users.ts'
import { statusFor } from './status-filter.ts'

/** The access-control settings that only servers with etcd's API use. */
export interface GuardSettings extends PasswordSettings {
  /** How long a token is accepted after its last use. */
  readonly tokenTtlMs?: number | undefined
  /** If false, `tokenTtlMs` counts from the login instead of the last use. Default: true. */
  readonly renewsTokens?: boolean | undefined
  /** Called when a client's request has changed the members or the leader, or may have done so. */
  readonly onMembers?: (action: string, by: Principal, details: Record<string, string>) => void
  /** Called when `kontiki queue` begins an action that its user is permitted to take. */
  readonly onQueue?: GuardSettings['onMembers']
}

/** How long a login waits for the latest user data. It must also work without a majority. */
const refreshTimeoutMs = 250

export class StoreGuard implements ServerGuard {
  readonly access: AccessControl
  readonly passwords: Passwords
  readonly tokens: Tokens
  readonly onMembers: NonNullable<GuardSettings['onMembers']>
  onQueue: GuardSettings['onQueue']
  readonly #server: GuardedServer
  readonly #clock: CallClock
  readonly #publicRequestFilters: ((question: AdminQuestion) => boolean)[] = []
  readonly #pendingChanges = new PendingUserChanges()
  /** A search of its own, because it skips the entries that have left the memory. */
  readonly #pendingChangesInMemory = new PendingUserChanges()
  #pendingRefresh: Promise<void> | null = null

  constructor(
    server: GuardedServer,
    access: AccessControl,
    settings: GuardSettings,
    clock: CallClock = realClock,
  ) {
    this.#clock = clock
    this.#server = server
    this.access = access
    this.passwords = new Passwords(access, settings, () => clock.now())
    this.tokens = new Tokens(access, Date.now, settings.tokenTtlMs, settings.renewsTokens)
    this.tokens.clusterId = () => server.status().cluster?.clusterId ?? ''
    this.onQueue = settings.onQueue
    this.onMembers = settings.onMembers ?? (() => {})
  }

  /** Allows the selected admin requests without a login, such as those of a joining server. */
  allow(isSelected: (question: AdminQuestion) => boolean): void {
    this.#publicRequestFilters.push(isSelected)
  }

  /** Whether a request needs no user. */
  isPublic(question: AdminQuestion): boolean {
    return this.#publicRequestFilters.some((isSelected) => isSelected(question))
  }

  /** Resolves when this server has the latest users and roles, or after `refreshTimeoutMs`. */
  refresh(): Promise<void> {
    this.#pendingRefresh ??= this.#refreshUsers().finally(() => {
      this.#pendingRefresh = null
    })
    return this.#pendingRefresh
  }

  /** Waits until this server has applied `accessRevision`. Resolves with false on a timeout. */
  async hasUsersOf(accessRevision: number, timeoutMs: number): Promise<boolean> {
    // A login that waits must not keep the process of a closed server alive.
    const after: CallClock['after'] = (ms, action) => this.#clock.after(ms, action, true)
    const deadline = this.#clock.now() + timeoutMs
    while (this.access.revision < accessRevision) {
      const leftMs = deadline - this.#clock.now()
      if (leftMs <= 0) return false
      await waitForNextCommit(this.#server, { after }, leftMs)
    }
    return true
  }

  /** Returns the member credential for an address; '' unless a current member has that address. */
  readonly memberProof = (address: string): string => {
    const { memberProof } = this.tokens
    return memberProof !== '' && this.#server.member.isMemberAt(address) ? memberProof : ''
  }

  /**
   * Whether a request has to wait, because this member cannot know its sender's rights. A member
   * that is not current may have missed any change of the users. So it shows its copy only if that
   * is its own and intact, and neither the copy nor the rest of the log has access control.
   */
  mustWait(needed: 'user' | 'root'): boolean {
    const { copy, replica } = this.#server.member
    if (copy === 'missing' || copy === 'new') return true
    if (replica === null) return false
    const { log, role, lastApplied, machineIsStalled } = replica.state
    if (copy === 'current') {
      // The store checks a user's requests itself, and is only a moment behind unless it stalls.
      const mayLag = needed === 'root' || (machineIsStalled && role.kind !== 'leader')
      return mayLag && this.#lagsBehindUserChange(replica.state)
    }
    // Root may read the log and the snapshot, whose users arrive only when its restore ends.
    const isRestoring = replica.lastApplied < log.baseIndex
    if (this.access.isEnabled || (needed === 'root' && isRestoring)) return true
    return this.#pendingChanges.existIn(log, lastApplied, log.lastIndex)
  }

  /** Whether this member's log has a change of the users that only other servers have applied. */
  #lagsBehindUserChange({ log, role, lastApplied, commitIndex }: RaftState): boolean {
    if (role.kind === 'leader') {
      const lastIndex = this.#server.leadsWithOldState ? log.lastIndex : role.offeredIndex
      return this.#pendingChanges.existIn(log, lastApplied, lastIndex)
    }
    if (this.access.isEnabled) return this.#pendingChanges.existIn(log, lastApplied, commitIndex)
    // Without access control, a backlog that has left the memory must not make requests wait.
    const after = Math.max(lastApplied, log.tailIndex - 1)
    return this.#pendingChangesInMemory.existIn(log, after, commitIndex)
  }

  protect(connection: Connection): ClientReplica {
    return new GuardedConnection(this, this.#server, connection)
  }

  async #refreshUsers(): Promise<void> {
    if (this.#server.status().leaderId === null) return
    const stats = await asMember(this.#server as ByteClient, this.access)
      .query(encodeStoreRequest({ kind: 'stats' }), { timeoutMs: refreshTimeoutMs })
      .then(decodeStoreResult, () => null)
    if (stats?.kind === 'stats') await this.hasUsersOf(stats.accessRevision ?? 0, refreshTimeoutMs)
  }
}

const staleLoginFailure = failure('unavailable', 'the users have changed since the login')

const notAMemberFailure = failure('denied', 'only members can send requests in the name of a user')

const otherUsersResultFailure = failure('sessionExpired', 'another user has used this session')

class GuardedConnection implements ClientReplica {
  readonly id: string
  readonly #guard: StoreGuard
  readonly #server: GuardedServer
  readonly #connection: Connection
  readonly #address: string
  #principalPrefix: PrincipalPrefix
  /** The credential with which another member has logged in; null for other clients. */
  #memberCredential: string | null = null
  /** The access revision at which the credential or the password was checked; -1 if never. */
  #checkedAtRevision = -1
  #loginError: StoreError | null = null
  #hasSentPassword = false
  /** The member identifies a connection by its `Reply`, so all watches must use the same one. */
  readonly #watchReplies = new WeakMap<Reply, Reply>()

  constructor(guard: StoreGuard, server: GuardedServer, connection: Connection) {
    this.id = server.member.id
    this.#guard = guard
    this.#server = server
    this.#connection = connection
    this.#address = connection.remote.replace(/:\d+$/, '').replace(/^\[|\]$/g, '')
    this.#principalPrefix = new PrincipalPrefix(certifiedUser(connection.certifiedName ?? ''))
  }

  handleClient(request: ClientRequestMessage, reply: Reply): void {
    if (request.kind === 'loginRequest') {
      void this.#logIn(request).then(() => reply(responseTo(request, {})))
      return
    }
    if (isWatchCancellation(request)) {
      // It can only end a watch of this connection, so it needs no permission.
      this.#server.member.handleClient(request, this.#watchReplies.get(reply) ?? reply)
      return
    }
    if (this.#memberCredential !== null) this.#checkMemberProof(this.#memberCredential)
    const question = request.kind === 'adminRequest' ? adminQuestionOf(request) : null
    const refusal = this.#refusalOf(request, question)
    if (refusal === null) {
      if (question !== null) this.#forward(request, this.#withAuditReport(question, reply))
      else this.#forward(request, this.#withQueueReport(request, reply))
      return
    }
    reply(responseTo(request, refusal))
    // Close the connection, so that the client reconnects and logs in again.
    if (refusal === staleLoginFailure || this.#loginError?.code === 'tooManyLogins') {
      this.#connection.close()
    }
  }

  connectionEnded(reply: Reply): void {
    this.#server.member.connectionEnded(this.#watchReplies.get(reply) ?? reply)
  }

  async #logIn({ user, password }: RequestOf<'login'>): Promise<void> {
    if (this.#hasSentPassword) return this.#connection.close()
    this.#principalPrefix = new PrincipalPrefix(anonymous)
    this.#checkedAtRevision = -1
    this.#memberCredential = user === '' ? password.slice(0, credentialLengthMax) : null
    if (user === '') return
    this.#hasSentPassword = true
    const { access, passwords } = this.#guard
    await this.#guard.refresh()
    this.#checkedAtRevision = access.revision
    // Skip the check while access control is off and the user does not exist: clients may be
    // configured with passwords before their users are created.
    if (!access.isEnabled && !access.users.has(user)) return
    try {
      this.#principalPrefix = new PrincipalPrefix(
        await passwords.check(user, password, this.#address),
      )
    } catch (error) {
      this.#loginError = error instanceof StoreError ? error : new StoreError('tooManyLogins')
    }
  }

  #checkMemberProof(proof: string): void {
    const { access, tokens } = this.#guard
    if (this.#checkedAtRevision === access.revision) return
    this.#checkedAtRevision = access.revision
    this.#principalPrefix = new PrincipalPrefix(
      tokens.isMemberProof(proof) ? clusterMember : anonymous,
    )
  }

  #refusalOf(request: ClientRequestMessage, question: AdminQuestion | null): Failure | null {
    const { access } = this.#guard
    const { principal } = this.#principalPrefix
    const needed = requestsOfUsers.has(request.kind) ? 'user' : 'root'
    if (this.#guard.mustWait(needed) && !this.#mayPassEarly(request)) return this.#postpone(request)
    if (principal.kind === 'member') return null
    if ('command' in request && hasPrincipal(request.command)) return notAMemberFailure
    if ('query' in request && hasPrincipal(request.query)) return notAMemberFailure
    if (!access.isEnabled || (question !== null && this.#guard.isPublic(question))) return null
    const code = access.refusalOf(principal, question?.kind === 'members' ? 'user' : needed)
    if (code === null) return null
    const isOutdated = this.#hasSentPassword && this.#checkedAtRevision !== access.revision
    if (isOutdated && code !== 'permissionDenied') return staleLoginFailure
    return failure('denied', (this.#loginError ?? new StoreError(code)).message)
  }

  /** Whether a request can be answered although this member's users may be outdated. */
  #mayPassEarly({ kind }: ClientRequestMessage): boolean {
    // Operators need the status, to see why the member is not current.
    if (kind === 'statusRequest') return true
    if (this.#server.member.replica?.state.role.kind !== 'leader') return false
    // A keep-alive only extends a session, and a command is checked when it is applied. But the
    // command of a user that this leader does not know yet would be denied for good.
    return kind === 'keepAliveRequest' || (kind === 'clientRequest' && !this.#isUnverified)
  }

  /** Returns a refusal after which the client tries again: at the leader, if that can answer. */
  #postpone(request: ClientRequestMessage): Failure {
    const { replica } = this.#server.member
    const why = this.#server.member.whyNotCurrent ?? 'the server has not applied its log yet'
    const leaderId = replica === null ? null : leaderIdOf(replica.state)
    const hasOtherLeader = replica !== null && leaderId !== null && leaderId !== this.id
    return hasOtherLeader && !concernsThisServer(request)
      ? replica.redirection(why)
      : failure('unavailable', why)
  }

  /**
   * Passes a request on, with the name of its user. The name is added even while access control is
   * off, because access control may be enabled before the request is applied.
   */
  #forward(request: ClientRequestMessage, reply: Reply): void {
    const { member } = this.#server
    const sender = this.#principalPrefix
    const isNamed = this.#hasKnownUser
    if (isNamed && request.kind === 'clientRequest') {
      const lastIndex = member.replica?.state.log.lastIndex ?? 0
      member.handleClient({ ...request, command: sender.before(request.command) }, (response) => {
        // A session stores results and errors, and its id is easy to guess, so check their owner.
        const isOwn =
          response.status === 'ok'
            ? !('response' in response) || sender.begins(response.response)
            : this.#isOwnError(response, sender, lastIndex)
        reply(isOwn ? response : responseTo(request, otherUsersResultFailure))
      })
    } else if (request.kind === 'watchRequest') {
      const query = isNamed ? sender.before(request.query) : request.query
      const checked = this.#watchReplies.get(reply) ?? this.#withLoginCheck('watchRequest', reply)
      this.#watchReplies.set(reply, checked)
      member.handleClient({ ...request, query }, checked)
    } else if (isNamed && 'query' in request) {
      member.handleClient({ ...request, query: sender.before(request.query) }, reply)
    } else if (this.#isUnverified && 'query' in request) {
      member.handleClient(request, this.#withLoginCheck('clientQueryRequest', reply))
    } else if (request.kind === 'statusRequest' && this.#guard.access.isEnabled) {
      member.handleClient(request, (response) => {
        if (!('json' in response)) return reply(response)
        reply({ ...response, json: statusFor(sender.principal, this.#guard.access, response.json) })
      })
    } else member.handleClient(request, reply)
  }

  /**
   * Whether a failure is not the error of another sender's command. An error does not name its
   * sender, but its entry does. `lastIndex` is the end of the log when the request arrived.
   */
  #isOwnError(response: Parameters<Reply>[0], sender: PrincipalPrefix, lastIndex: number): boolean {
    const isOfCommand = response.status === 'badRequest' || response.status === 'commandFailed'
    const index = isOfCommand && 'index' in response ? response.index : 0
    if (index === 0) return true
    const log = this.#server.member.replica?.state.log
    if (log === undefined || index < log.tailIndex) return index > lastIndex
    const entry = log.entryAt(index)
    const request = entry.kind === 'session' ? decodeSessionCommand(entry.command) : null
    return request?.kind !== 'request' || sender.begins(request.command)
  }

  /** If access control was enabled while a query waited, makes the client log in again. */
  #withLoginCheck(kind: 'watchRequest' | 'clientQueryRequest', reply: Reply): Reply {
    return (response) => {
      const answer =
        'changes' in response ? response.changes : 'response' in response && response.response
      const canLogIn = this.#hasKnownUser || this.#isUnverified
      if (!canLogIn || !answer || !bytesEqual(answer, noSenderError)) return reply(response)
      reply(responseTo({ kind, requestId: response.requestId }, staleLoginFailure))
      this.#connection.close()
    }
  }

  get #hasKnownUser(): boolean {
    return this.#principalPrefix.principal.kind === 'user' && this.#guard.access.users.size > 0
  }

  /** Whether the client has credentials that this server may accept once it has caught up. */
  get #isUnverified(): boolean {
    return (
      !this.#hasKnownUser &&
      (this.#hasSentPassword || this.#principalPrefix.principal.kind === 'user')
    )
  }

  #withQueueReport(request: ClientRequestMessage, reply: Reply): Reply {
    const { onQueue } = this.#guard
    if (onQueue === undefined || request.kind !== 'clientRequest') return reply
    const [named, command] = splitPrincipal(request.command)
    const [action, fields] = announcedAction(command) ?? []
    if (action === undefined) return reply
    const by = hasPrincipal(request.command) ? named : this.#principalPrefix.principal
    return (response) => {
      const result = response.status === 'ok' && 'response' in response && response.response
      if (result && decodeStoreResult(result)?.kind === 'delete') {
        onQueue(action, by, { address: this.#address, ...fields, outcome: 'unknown' })
      }
      reply(response)
    }
  }

  #withAuditReport(question: AdminQuestion, reply: Reply): Reply {
    const details = auditDetailsOf(question)
    if (details === null) return reply
    const { principal } = this.#principalPrefix
    return (response) => {
      const outcome = response.status
      const isRefused = 'json' in response && JSON.parse(response.json || '{}').kind === 'refused'
      if (outcome === 'unknown' || (outcome === 'ok' && !isRefused)) {
        const fields = { address: this.#address, ...details, outcome }
        this.#guard.onMembers(question.kind, principal, fields)
      }
      reply(response)
    }
  }
}

/** A member's credential is cut to this length, which no valid one reaches. */
const credentialLengthMax = 100

/** The requests that any user may make. All others need the role root. */
const requestsOfUsers: ReadonlySet<ClientRequestMessage['kind']> = new Set([
  'registerClientRequest',
  'keepAliveRequest',
  'closeSessionRequest',
  'clientRequest',
  'clientQueryRequest',
  'watchRequest',
  'statusRequest',
])

/** Whether a request is about the files or the activity of the server that receives it. */
function concernsThisServer(request: ClientRequestMessage): boolean {
  if (request.kind !== 'adminRequest') return request.kind === 'readSnapshotRequest'
  const kind = adminQuestionOf(request)?.kind
  return kind === 'snapshot' || kind === 'observe'
}

function adminQuestionOf({ json }: RequestOf<'admin'>): AdminQuestion | null {
  const question = parseAdminQuestion(json)
  return typeof question === 'string' ? null : question
}

/** Describes a change of the members or the leader; null for other requests. */
function auditDetailsOf(question: AdminQuestion): Record<string, string> | null {
  if (question.kind === 'transfer') return { member: question.to ?? '' }
  if (question.kind !== 'change') return null
  const listOf = (ids: readonly string[]): string => {
    return ids.map((id) => `${id}=${question.addresses[id] ?? ''}`).join(',')
  }
  return { voters: listOf(question.voters), learners: listOf(question.learners) }
}

/** Returns the user that a verified certificate names; anonymous if `name` is ''. */
export function certifiedUser(name: string): Principal {
  return name === '' ? anonymous : { kind: 'user', name, passwordRevision: 0 }
}
