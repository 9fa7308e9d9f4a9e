/**
 * Answers an operator's requests: list the members, change the membership, transfer leadership,
 * take a snapshot. The core decides about each request. This file translates its answers for the
 * wire.
 */
import { assert, unreachable } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import {
  type Answer,
  type ChangeAnswer,
  type Configuration,
  isJoint,
  type Leader,
  type LogIndex,
  type Peer,
  type RaftState,
  type ServerId,
  serversOf,
  type TransferAnswer,
} from '../raft/index.ts'
import {
  type AdminAnswer,
  type AdminQuestion,
  type ChangeQuestion,
  type Member,
  type MemberPart,
  type MembersAnswer,
  parseAdminQuestion,
  type RequestOf,
  responseTo,
} from '../wire/index.ts'
import type { DiskMachines } from './disk-machines.ts'
import type { RaftDriver } from './driver.ts'
import type { Observations } from './observer.ts'
import {
  type Caller,
  callerOf,
  changeRefusalText,
  fail,
  failure,
  membershipChangeProblem,
  RefusalResponses,
  type Reply,
  transferRefusalText,
} from './responses.ts'
import { noSpaceError } from './snapshot-failures.ts'

/** The requests of operators. */
export type OperatorRequest = RequestOf<'admin' | 'readSnapshot'>

interface AdministrationParts {
  /** The driver. Its answers must be passed to `answer`. */
  readonly server: Pick<
    RaftDriver,
    | 'changeMembership'
    | 'transfer'
    | 'takeSnapshot'
    | 'readSnapshot'
    | 'snapshotFailure'
    | 'snapshotFailures'
    | 'state'
  >
  readonly observations: Pick<Observations, 'take'>
  readonly nextId: () => number
  readonly addressOf: (id: ServerId) => string
  /** Returns a server's last known address, even if no connection to that address works yet. */
  readonly listedAddressOf: (id: ServerId) => string
  /** Null if all state machines are in memory. */
  readonly disks: Pick<
    DiskMachines,
    'preparedBytes' | 'fullSnapshotSize' | 'endBackoff' | 'noteSnapshotRequest'
  > | null
}

interface PendingTransferRequest {
  readonly caller: Caller
  readonly to: ServerId | null
}

export class Administration {
  readonly #parts: AdministrationParts
  readonly #refusals: RefusalResponses
  readonly #changes = new Map<number, Caller>()
  readonly #transfers = new Map<number, PendingTransferRequest>()
  /** Callbacks of `handOver`, by transfer id. */
  readonly #handOverCallbacks = new Map<number, () => void>()

  constructor(parts: AdministrationParts) {
    this.#parts = parts
    this.#refusals = new RefusalResponses(parts.server, parts.addressOf)
  }

  /**
   * Answers one request. `reply` is called once, possibly before `handle` returns. It is not called
   * if the server fails first.
   */
  handle(request: OperatorRequest, reply: Reply): void {
    const caller = callerOf(request, reply)
    if (request.kind === 'readSnapshotRequest') {
      this.#readSnapshot(request, caller)
      return
    }
    const question = parseAdminQuestion(request.json)
    if (typeof question === 'string') fail([caller], failure('badRequest', question))
    else this.#handleQuestion(question, caller)
  }

  /**
   * Forwards an answer of the core to its caller. Returns false if this object did not make the
   * request.
   */
  answer(answer: Answer): boolean {
    switch (answer.kind) {
      case 'changeAccepted':
      case 'changeRefused':
        return this.#changeAnswered(answer)
      case 'transferred':
      case 'transferRefused':
        return this.#transferAnswered(answer)
      default:
        return false
    }
  }

  /**
   * Transfers leadership to another server before this one stops (§3.10), so that the cluster does
   * not have to wait for an election timeout. Does nothing on a server that does not lead. `done`
   * is called once, whether or not the transfer succeeded, possibly at once.
   */
  handOver(done: () => void): void {
    const { server, nextId } = this.#parts
    if (server.state.role.kind !== 'leader') {
      done()
      return
    }
    const transferId = nextId()
    this.#handOverCallbacks.set(transferId, done)
    server.transfer(transferId, null)
  }

  /**
   * On a leader: records a member's incarnation in the configuration. If that fails, the next
   * connection to the member causes another attempt.
   */
  admit(id: ServerId, incarnation: number): void {
    const { server, nextId } = this.#parts
    const { role, configuration } = server.state
    if (role.kind !== 'leader' || !isSettled(server.state, role)) return
    const { voters, learners, addresses } = configuration
    const same = { voters, learners, addresses, force: false }
    const incarnations = new Map([[id, incarnation]])
    server.changeMembership({ ...same, changeId: nextId(), incarnations })
  }

  /** Drops all waiting requests without a reply, as if the process had stopped. */
  forget(): void {
    this.#changes.clear()
    this.#transfers.clear()
    const handedOver = [...this.#handOverCallbacks.values()]
    this.#handOverCallbacks.clear()
    for (const done of handedOver) done()
  }

  /** Replies to all waiting requests that the server was closed. */
  close(): void {
    const transferring = [...this.#transfers.values()].map(({ caller }) => caller)
    const waiting = [...this.#changes.values(), ...transferring]
    this.forget()
    fail(waiting, failure('unknown', 'the server was closed'))
  }

  #handleQuestion(question: AdminQuestion, caller: Caller): void {
    const { server, nextId } = this.#parts
    if (question.kind === 'snapshot') {
      this.#takeSnapshot(caller, question.to)
      return
    }
    if (question.kind === 'observe') {
      replyWith(caller, this.#parts.observations.take(question.after))
      return
    }
    if (server.state.role.kind !== 'leader') {
      fail([caller], this.#refusals.notLeader())
      return
    }
    switch (question.kind) {
      case 'members':
        replyWith(caller, this.#membersAnswer())
        break
      case 'change':
        this.#changeMembership(question, caller)
        break
      case 'transfer': {
        const transferId = nextId()
        this.#transfers.set(transferId, { caller, to: question.to })
        server.transfer(transferId, question.to)
        break
      }
      default:
        unreachable(question)
    }
  }

  #membersAnswer(): MembersAnswer {
    const { server, listedAddressOf, disks } = this.#parts
    const view = membersView(server.state, listedAddressOf)
    const members = view.members.map((one) => ({ ...one, copyFailure: this.#copyFailure(one.id) }))
    return { ...view, members, preparedBytes: disks?.preparedBytes }
  }

  #copyFailure(id: ServerId): Member['copyFailure'] {
    const { server, disks } = this.#parts
    const { role } = server.state
    const peer = role.kind === 'leader' ? role.peers.get(id) : undefined
    if (peer?.install == null) return undefined
    // The files of on-disk state machines are unpacked beside the snapshot.
    const neededBytes = disks === null ? peer.install.snapshot.size : 2 * disks.fullSnapshotSize
    const error = peer.health.diskIsFull
      ? noSpaceError(id, 'received', neededBytes)
      : server.snapshotFailures.of('full')
    if (error === null) return undefined
    return { text: error.message, lacksSpace: error.code === 'DISK_FULL' }
  }

  #takeSnapshot(caller: Caller, to: LogIndex | null): void {
    const { server, disks } = this.#parts
    disks?.noteSnapshotRequest(to ?? server.state.lastApplied)
    // A backup begins with a request without `to`. Clear the failure of an earlier backup.
    if (to === null) server.snapshotFailures.clear('full')
    // With `to`, the client repeats its request until the snapshot exists. After a failed attempt,
    // report the failure instead of trying again.
    if (to === null || server.snapshotFailure === null) {
      server.takeSnapshot(to ?? Number.POSITIVE_INFINITY)
    }
    const { id, snapshot, lastApplied } = server.state
    const snapshotIndex = snapshot?.lastIndex ?? 0
    const snapshotBytes = snapshot?.size ?? 0
    const failure = server.snapshotFailure
    replyWith(caller, { kind: 'snapshot', id, snapshotIndex, snapshotBytes, lastApplied, failure })
  }

  #readSnapshot({ lastIndex, offset }: RequestOf<'readSnapshot'>, caller: Caller): void {
    const isAccepted = this.#parts.server.readSnapshot(lastIndex, offset, (error, part) => {
      if (error !== null) {
        fail([caller], failure('badRequest', error.message))
      } else if (part === null) {
        const nothing = { lastIndex: 0, lastTerm: 0, size: 0, checksum: 0, data: noBytes }
        caller.reply(responseTo(caller, nothing))
      } else {
        const { lastIndex, lastTerm, size } = part.snapshot
        caller.reply(responseTo(caller, { lastIndex, lastTerm, size, ...part.chunk }))
      }
    })
    if (!isAccepted) this.#awaitFullSnapshot(caller, lastIndex)
  }

  /** Lets a backup wait for a full snapshot, or fails it if that snapshot has failed. */
  #awaitFullSnapshot(caller: Caller, lastIndex: LogIndex): void {
    const { server, disks } = this.#parts
    const error = lastIndex === 0 ? server.snapshotFailures.of('full') : null
    if (error !== null) {
      fail([caller], failure(error.code === 'DISK_FULL' ? 'diskFull' : 'badRequest', error.message))
      return
    }
    if (lastIndex === 0) disks?.endBackoff()
    fail([caller], failure('overloaded', 'too many snapshot parts are being read'))
  }

  #changeMembership(question: ChangeQuestion, caller: Caller): void {
    const { server, nextId } = this.#parts
    const { basedOn, addresses, voters, learners, force, invited } = question
    if (server.state.configurations.newestIndex !== basedOn) {
      refuse(caller, 'changed', 'the members have changed meanwhile', true)
      return
    }
    const problem = membershipChangeProblem(question, server.state.configuration)
    if (problem !== null) {
      refuse(caller, 'invalid', problem, false)
      return
    }
    const changeId = nextId()
    this.#changes.set(changeId, caller)
    const found = new Map(Object.entries(addresses))
    const own = invited && { incarnations: new Map([[invited.id, invited.invitation]]) }
    server.changeMembership({ changeId, voters, learners, addresses: found, force, ...own })
  }

  #changeAnswered(answer: ChangeAnswer): boolean {
    const caller = this.#changes.get(answer.changeId)
    if (caller === undefined) return false
    this.#changes.delete(answer.changeId)
    if (answer.kind === 'changeAccepted') {
      replyWith(caller, { kind: 'changed', index: answer.index, term: answer.term })
    } else if (answer.refusal === 'notLeader') {
      fail([caller], this.#refusals.notLeader())
    } else if (answer.refusal === 'diskFull') {
      fail([caller], this.#refusals.of('diskFull'))
    } else {
      const { refusal, servers } = answer
      const isTransient = ['notReady', 'changeUnderWay', 'notCaughtUp'].includes(refusal)
      refuse(caller, refusal, changeRefusalText(refusal, servers), isTransient)
    }
    return true
  }

  #transferAnswered(answer: TransferAnswer): boolean {
    const { transferId } = answer
    const handedOver = this.#handOverCallbacks.get(transferId)
    if (handedOver !== undefined) {
      this.#handOverCallbacks.delete(transferId)
      handedOver()
      return true
    }
    const asked = this.#transfers.get(transferId)
    if (asked === undefined) return false
    const { caller, to } = asked
    this.#transfers.delete(transferId)
    if (answer.kind === 'transferred') {
      replyWith(caller, { kind: 'transferred', leaderId: answer.leaderId, term: answer.term })
    } else if (answer.refusal === 'notLeader') {
      fail([caller], this.#refusals.notLeader())
    } else if (answer.refusal === 'notVoter' && to === null && this.#hasOtherVoters) {
      // The leader soon hears from them again, or else steps down.
      refuse(caller, answer.refusal, 'too few other voters are connected to the leader', true)
    } else {
      const isTransient = answer.refusal !== 'notVoter' && answer.refusal !== 'diskFull'
      refuse(caller, answer.refusal, transferRefusalText(answer, to), isTransient)
    }
    return true
  }

  get #hasOtherVoters(): boolean {
    const { id, configuration } = this.#parts.server.state
    return configuration.voters.some((voter) => voter !== id)
  }
}

function replyWith(caller: Caller, answer: AdminAnswer): void {
  caller.reply(responseTo(caller, { json: JSON.stringify(answer) }))
}

function refuse(caller: Caller, code: string, message: string, isTransient: boolean): void {
  replyWith(caller, { kind: 'refused', code, message, isTransient })
}

/* The answer to `members`: each member with its progress, from the leader's state. */

/** Lists the members, on a leader. `addressOf` returns the address in use for a server. */
function membersView(raft: RaftState, addressOf: (id: ServerId) => string): MembersAnswer {
  const { id, role, currentTerm, configuration, configurations, log, commitIndex, options } = raft
  assert(role.kind === 'leader', 'only the leader lists the members')
  return {
    kind: 'members',
    leaderId: id,
    term: currentTerm,
    index: configurations.newestIndex,
    isSettled: isSettled(raft, role),
    lastLogIndex: log.lastIndex,
    commitIndex,
    electionTimeoutMaxMs: options.electionTimeoutMaxMs,
    members: serversOf(configuration).map((server) => {
      return memberView(raft, role, server, addressOf(server))
    }),
  }
}

function isSettled({ commitIndex, configuration, configurations }: RaftState, leader: Leader) {
  const decided = Math.max(configurations.newestIndex, leader.firstIndexOfTerm)
  return commitIndex >= decided && !isJoint(configuration)
}

function memberView(raft: RaftState, leader: Leader, id: ServerId, reachedAt: string): Member {
  const { configuration, durableIndex } = raft
  const address = configuration.addresses.get(id) ?? ''
  const movedTo = reachedAt === '' || reachedAt === address ? null : reachedAt
  const part = memberRoleOf(configuration, id)
  const peer = leader.peers.get(id)
  if (peer === undefined) {
    return { id, address, movedTo, part, matchIndex: durableIndex, silentMs: 0, catchUp: null }
  }
  const { matchIndex, contact } = peer
  const silentMs = Number.isFinite(contact.provenAt) ? raft.now - contact.provenAt : null
  return { id, address, movedTo, part, matchIndex, silentMs, catchUp: catchUpView(raft, peer) }
}

function memberRoleOf({ voters, votersOld, learners }: Configuration, id: ServerId): MemberPart {
  if (voters.includes(id)) return votersOld?.includes(id) === false ? 'joining' : 'voter'
  return votersOld?.includes(id) === true || !learners.includes(id) ? 'leaving' : 'learner'
}

function catchUpView({ now, options }: RaftState, { catchUp, install }: Peer): Member['catchUp'] {
  if (catchUp === null) return null
  const { round } = catchUp
  const isCaughtUp = catchUp.isCaughtUp(now, options.electionTimeoutMaxMs)
  const snapshot =
    install === null ? null : { sentBytes: install.offset, totalBytes: install.snapshot.size }
  return { round, isCaughtUp, snapshot }
}
