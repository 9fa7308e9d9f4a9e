/**
 * etcd's service `Cluster`, implemented with Raft membership changes.
 *
 * etcd adds a member before it has a name. Such a member is a learner whose server id is only a
 * tag, such as `.v1f…`. When its server starts, it prepends its name to the tag, and asks for
 * promotion once it has caught up.
 *
 * The tag keeps etcd's id, which must never change, in Raft's configuration. A separate table of
 * members could disagree with the configuration after a crash. Unlike in etcd, a new voter does not
 * count at once, because a cluster of one would stop until it runs (§4.2.1).
 */
import { randomBytes } from 'node:crypto'
import { type Call, type GrpcError, Status } from '@kontiki/grpc'
import { type AdminSettings, KontikiError, type Member, type MembersAnswer } from 'kontiki'
import type { NextStep } from 'kontiki/internal/api/calls/index.js'
import { takeSteps } from 'kontiki/internal/api/open-client/index.js'
import { hostAndPort } from 'kontiki/internal/base/server-address.js'
import { type MembershipStep, nextMembershipStep } from 'kontiki/internal/consensus/client/index.js'
import type { AdminQuestion } from 'kontiki/internal/consensus/wire/index.js'
import { encode, type Given } from '../protocol/messages.ts'
import { type EtcdBackend, type Methods, waitBriefly } from './backend.ts'
import { etcdError } from './errors.ts'
import { idOf, nameOf, tagOf, wantsVote } from './ids.ts'
import type { Requester } from './requester.ts'
import type { StoredMember } from './snapshots.ts'

interface MembershipRules {
  /** Whether a membership change is refused if too few members have started or are reachable. */
  readonly checksChanges: boolean
  readonly learnersMax: number
  /** Whether the certificate of a member must contain its id. */
  readonly provesNames: boolean
}

const refusals = {
  invalidUrls: [Status.INVALID_ARGUMENT, 'given member URLs are invalid'],
  urlExists: [Status.FAILED_PRECONDITION, 'Peer URLs already exists'],
  notFound: [Status.NOT_FOUND, 'member not found'],
  tooManyLearners: [Status.FAILED_PRECONDITION, 'too many learner members in cluster'],
  notLearner: [Status.FAILED_PRECONDITION, 'can only promote a learner member'],
  behind: [
    Status.FAILED_PRECONDITION,
    'can only promote a learner member which is in sync with leader',
  ],
  tooFewStarted: [Status.UNKNOWN, 're-configuration failed due to not enough started members'],
  unhealthy: [Status.UNAVAILABLE, 'unhealthy cluster'],
} as const

function refusal(name: keyof typeof refusals): GrpcError {
  const [code, text] = refusals[name]
  return etcdError(code, text)
}

export function clusterMethods(
  member: EtcdBackend,
  rules: MembershipRules,
  warn: (line: string) => void = () => {},
): Methods {
  member.guard.allow((question) => isNewServerRequest(member, question))
  const changed = async (id: bigint, next: NextStep, call: Call, by: Requester) => {
    const members = await changeMembership(member, await by.admin('root'), next, call.signal)
    const details = { address: call.remoteAddress, member: BigInt.asUintN(64, id).toString(16) }
    member.guard.onMembers(call.path.replace(/.*\//, ''), by.principal, details)
    return memberListResponse(member, members)
  }
  const answer = (list: Given<'MemberListResponse'>) => encode('MemberListResponse', list)
  return {
    '/etcdserverpb.Cluster/MemberList': member.unary(
      'MemberListRequest',
      async (request, call, by) => {
        await waitForUrls(member)
        if (!request.linearizable) return answer(memberListResponse(member, knownMembers(member)))
        await member.confirm()
        const done: NextStep = () => ({ kind: 'done' })
        return answer(
          memberListResponse(
            member,
            await changeMembership(member, await by.admin('user'), done, call.signal),
          ),
        )
      },
    ),
    '/etcdserverpb.Cluster/MemberAdd': member.unary(
      'MemberAddRequest',
      async (request, call, by) => {
        if (rules.provesNames) {
          // An added member's id is a random tag, which cannot match the name in its certificate.
          throw etcdError(Status.UNIMPLEMENTED, 'with TLS, add members by kontiki member add')
        }
        const id = tagOf(randomBytes(8).toString('hex'), !request.isLearner)
        const addresses = addressesOf(request.peerURLs)
        const added = { id, address: addresses[0], part: 'learner' } as const
        const list = await changed(idOf(id), planAddition(added, addresses, rules), call, by)
        warnIfUrlsDiffer(member, request.peerURLs, warn)
        return encode('MemberAddResponse', { ...list, member: memberMessage(member, added) })
      },
    ),
    '/etcdserverpb.Cluster/MemberRemove': member.unary(
      'MemberRemoveRequest',
      ({ ID }, call, by) => {
        return changed(ID, planRemoval(ID, rules), call, by).then(answer)
      },
    ),
    '/etcdserverpb.Cluster/MemberUpdate': member.unary(
      'MemberUpdateRequest',
      async (request, call, by) => {
        const addresses = addressesOf(request.peerURLs)
        const list = await changed(request.ID, planAddressChange(request.ID, addresses), call, by)
        warnIfUrlsDiffer(member, request.peerURLs, warn)
        return answer(list)
      },
    ),
    '/etcdserverpb.Cluster/MemberPromote': member.unary(
      'MemberPromoteRequest',
      ({ ID }, call, by) => {
        return changed(ID, planPromotion(ID, rules), call, by).then(answer)
      },
    ),
  }
}

/** Warns if the member's stored peer URL differs from the URLs in the request. */
function warnIfUrlsDiffer(
  member: EtcdBackend,
  urls: readonly string[],
  warn: (line: string) => void,
): void {
  const addresses = addressesOf(urls)
  const known = knownMembers(member).find(({ address }) => addresses.includes(address))
  // This server's log may not have the change yet.
  const kept = known?.address ?? addresses[0]
  if (!urls.some((url) => url.trim() === `${member.scheme}://${kept}`)) {
    warn(`all peer URLs of this cluster have ${member.scheme}://, also ${kept}`)
  }
  if (addresses.length === 1) return
  warn(`a member has one peer URL: of ${addresses.join(', ')}, it keeps ${kept}`)
}

/**
 * Whether a request is one that a newly added server makes before it can prove its membership: it
 * lists the members, or prepends its name to its tag without changing anything else.
 */
function isNewServerRequest({ server, machine }: EtcdBackend, question: AdminQuestion): boolean {
  const { voters, learners, addresses } = server.status()
  if (question.kind === 'members') {
    return learners.some((id) => nameOf(id) !== id && !machine.clientUrls.has(id))
  }
  if (question.kind !== 'change' || question.force || question.invited !== undefined) return false
  const named = question.learners.find((id) => !learners.includes(id)) ?? ''
  const tag = named.slice(nameOf(named).length)
  const isKept = (current: readonly string[], wanted: readonly string[]): boolean => {
    return (
      current.length === wanted.length &&
      current.every((id) => {
        const after = id === tag ? named : id
        return wanted.includes(after) && question.addresses[after] === addresses[id]
      })
    )
  }
  return (
    learners.includes(tag) && isKept(voters, question.voters) && isKept(learners, question.learners)
  )
}

type ListedMember = Pick<Member, 'id' | 'address' | 'part'>

/** Returns the members in the log of this server. */
function knownMembers({ server }: EtcdBackend): ListedMember[] {
  const { voters, learners, addresses, configuredAddress } = server.status()
  return [...voters, ...learners].map((id) => {
    const address = (id === server.id ? configuredAddress : null) ?? addresses[id] ?? ''
    return { id, address, part: voters.includes(id) ? 'voter' : 'learner' }
  })
}

/** Returns the voters in the log of this server, for a snapshot. */
export function votersOf(member: EtcdBackend): StoredMember[] {
  return knownMembers(member)
    .filter(({ part }) => part === 'voter')
    .map(({ id, address }) => ({ id: idOf(id), name: nameOf(id), address, isLearner: false }))
}

/**
 * Waits briefly for the client URLs of all members, which clients expect. A follower can have them
 * in its log, and learn only from the next heartbeat that they are committed.
 */
async function waitForUrls({ server, machine }: EtcdBackend): Promise<void> {
  const { voters, learners, lastLogIndex, leaderId } = server.status()
  const isComplete = [...voters, ...learners].every((id) => machine.clientUrls.has(id))
  if (isComplete || leaderId === null) return
  await waitBriefly(() => server.status().lastApplied >= lastLogIndex)
}

function memberListResponse(
  member: EtcdBackend,
  listed: readonly ListedMember[],
): Given<'MemberListResponse'> {
  return { header: member.header(0), members: listed.map((one) => memberMessage(member, one)) }
}

function memberMessage(member: EtcdBackend, listed: ListedMember): Given<'Member'> {
  return {
    ID: idOf(listed.id),
    name: nameOf(listed.id),
    peerURLs: [`${member.scheme}://${listed.address}`],
    clientURLs: member.clientUrlsOf(listed.id),
    isLearner: isLearner(listed),
  }
}

function isLearner({ id, part }: ListedMember): boolean {
  return part === 'learner' && !wantsVote(id)
}

type Addresses = readonly [string, ...string[]]

/** Returns the distinct addresses in peer URLs. Throws if a URL is invalid. */
function addressesOf(urls: readonly string[]): Addresses {
  const addresses = urls.map((url) => /^https?:\/\/([^/?#@]+)$/.exec(url.trim())?.[1] ?? '')
  const [first, ...others] = new Set(addresses)
  if (first === undefined || addresses.some((one) => hostAndPort(one) === null)) {
    throw refusal('invalidUrls')
  }
  return [first, ...others]
}

/** Performs a membership change, and returns the resulting members. */
async function changeMembership(
  { server, ownAddress, timeoutMs }: EtcdBackend,
  admin: AdminSettings,
  next: NextStep,
  signal: AbortSignal,
): Promise<readonly Member[]> {
  const { addresses, configuredAddress = ownAddress } = server.status()
  const known = Object.values({ ...addresses, [server.id]: configuredAddress })
  const servers = [...new Set([ownAddress, ...known])]
  try {
    const { members, index } = await takeSteps({ ...admin, servers }, next, { timeoutMs, signal })
    // Wait for the new configuration to arrive here, since the client may list the members next.
    await waitBriefly(() => server.status().lastLogIndex >= index)
    return members
  } catch (error) {
    if (!(error instanceof KontikiError)) throw error
    if (error.code === 'REFUSED') throw etcdError(Status.FAILED_PRECONDITION, error.message)
    throw signal.aborted ? etcdError(Status.CANCELLED, 'request canceled') : error
  }
}

/*
 * Plans for membership changes, with etcd's safety checks. The leader rejects a step if the members
 * have changed since it was planned, so the checks also hold for concurrent requests.
 */

function planAddition(added: ListedMember, addresses: Addresses, rules: MembershipRules): NextStep {
  const { id, address } = added
  return (view): MembershipStep => {
    const known = findMember(view, idOf(id))
    // Done if the member exists, even if its server has since prepended its name to the id.
    if (known !== undefined && view.isSettled) return { kind: 'done' }
    if (view.isSettled) {
      requireUnusedAddresses(view, id, addresses)
      checkAddition(view, added, rules)
    }
    return nextMembershipStep({ kind: 'add', id, address, votes: false }, view, false)
  }
}

function checkAddition(view: MembersAnswer, added: ListedMember, rules: MembershipRules): void {
  const { members } = view
  const voters = members.filter((one) => !isLearner(one))
  if (isLearner(added) && members.length - voters.length >= rules.learnersMax) {
    throw refusal('tooManyLearners')
  }
  // A cluster of one voter may always add a second member.
  if (!rules.checksChanges || voters.length === 1) return
  if (!isLearner(added) && !isMajority([...voters, added], hasStarted)) {
    throw refusal('tooFewStarted')
  }
  // The new member counts as a voter that does not answer, even if it is a learner.
  const answering = voters.filter((one) => isResponsive(view, one))
  if (2 * answering.length <= voters.length + 1) throw refusal('unhealthy')
}

function requireUnusedAddresses(
  { members }: MembersAnswer,
  id: string,
  addresses: Addresses,
): void {
  const isTaken = members.some((one) => one.id !== id && addresses.includes(one.address))
  if (isTaken) throw refusal('urlExists')
}

function planRemoval(memberId: bigint, rules: MembershipRules): NextStep {
  let id: string | undefined
  return (view) => {
    const leaving = findMember(view, memberId)
    id = leaving?.id ?? id
    if (id === undefined) throw refusal('notFound')
    if (leaving?.part === 'voter' && view.isSettled) checkRemoval(view, leaving, rules)
    return nextMembershipStep({ kind: 'remove', id }, view, false)
  }
}

/** Throws if a removal would lose the quorum. Most checks apply even without `checksChanges`. */
function checkRemoval(view: MembersAnswer, leaving: Member, rules: MembershipRules): void {
  const staying = view.members.filter((one) => one !== leaving && !isLearner(one))
  const voters = staying.filter(({ part }) => part === 'voter')
  if (voters.length === 0 || (rules.checksChanges && !isMajority(staying, hasStarted))) {
    throw refusal('tooFewStarted')
  }
  // As in etcd, a member that was added as a voter counts even before it has started.
  const counted = rules.checksChanges && isResponsive(view, leaving) ? staying : voters
  const isHealthy = (group: readonly Member[]) =>
    isMajority(group, (one) => isResponsive(view, one))
  if (!isHealthy(voters) || !isHealthy(counted)) throw refusal('unhealthy')
}

/** Plans an address change. The new address need not answer yet: the server is moved afterwards. */
function planAddressChange(memberId: bigint, addresses: Addresses): NextStep {
  return (view) => {
    const { id, address: current } = requireMember(view, memberId)
    requireUnusedAddresses(view, id, addresses)
    // If the new URLs include the current address, the member keeps that address.
    const address = addresses.includes(current) ? current : addresses[0]
    return nextMembershipStep({ kind: 'update', id, address }, view, false)
  }
}

function planPromotion(memberId: bigint, rules: MembershipRules): NextStep {
  let wasLearner = false
  return (view) => {
    const learner = requireMember(view, memberId)
    wasLearner ||= isLearner(learner)
    if (!wasLearner) throw refusal('notLearner')
    if (learner.catchUp?.isCaughtUp === false) throw refusal('behind')
    const voters = view.members.filter((one) => one === learner || !isLearner(one))
    if (rules.checksChanges && !isMajority(voters, hasStarted)) throw refusal('tooFewStarted')
    return nextMembershipStep({ kind: 'promote', id: learner.id }, view, false)
  }
}

function findMember({ members }: MembersAnswer, memberId: bigint): Member | undefined {
  return members.find(({ id }) => idOf(id) === BigInt.asUintN(64, memberId))
}

function requireMember(view: MembersAnswer, memberId: bigint): Member {
  const found = findMember(view, memberId)
  if (found === undefined) throw refusal('notFound')
  return found
}

function hasStarted({ id }: ListedMember): boolean {
  return nameOf(id) !== ''
}

function isResponsive({ electionTimeoutMaxMs }: MembersAnswer, { silentMs }: Member): boolean {
  return silentMs !== null && silentMs < electionTimeoutMaxMs
}

function isMajority<One>(all: readonly One[], counts: (one: One) => boolean): boolean {
  return 2 * all.filter(counts).length > all.length
}
