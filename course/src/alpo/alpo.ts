/**
 * The core of ALPO, with the same interface as Raft's: `step` takes one input, and `takeEffects`
 * returns the work that follows from it. Both are synchronous. This file dispatches inputs and
 * messages to the files that contain the rules. "The text" is the description of ALPO; A1 to A7 are
 * its parts, as in course/test/alpo/alpo.test.ts.
 */
import { assert, unreachable } from 'kontiki/internal/base/assert.js'
import {
  type Entry,
  entry,
  type Log,
  type LogIndex,
  type Milliseconds,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { handleRequestVote, handleRequestVoteAnswer, startElection } from './election.ts'
import { checkSenderTerm, handleRejection, isRequest, type Message } from './message.ts'
import {
  addCommand,
  handleAppendEntry,
  handleAppendEntryAnswer,
  handleHeartbeat,
  handleHeartbeatAnswer,
  heartbeatAll,
} from './replication.ts'
import { type AlpoSetup, type AlpoState, initialState } from './state.ts'

/** One ALPO server. The driver passes inputs to `step`, then carries out the effects. */
export class Alpo {
  /** Drivers, tests and tools may read the state. Only course/src/alpo changes it. */
  readonly state: AlpoState

  constructor(setup: AlpoSetup) {
    this.state = initialState(setup)
  }

  /** Processes one input. `now` must never decrease. */
  step(input: Input, now: Milliseconds): void {
    const { state } = this
    assert(now >= state.now, 'time does not go back')
    state.now = now
    switch (input.kind) {
      case 'tick':
        tick(state)
        break
      case 'receive':
        receive(state, input.message)
        break
      case 'propose':
        propose(state, input)
        break
      default:
        unreachable(input)
    }
  }

  /** Returns everything that the driver has to do after the steps since the last call. */
  takeEffects(): Effects {
    return this.state.outbox.take(this.state.log)
  }

  /** The latest time at which `step` must be called with a tick. */
  get nextDeadline(): Milliseconds {
    const { role, electionDeadline } = this.state
    return role.kind === 'leader' ? role.heartbeatDeadline : electionDeadline
  }
}

function tick(alpo: AlpoState): void {
  const { role, now, electionDeadline } = alpo
  if (role.kind === 'leader') {
    if (now >= role.heartbeatDeadline) heartbeatAll(alpo)
  } else if (now >= electionDeadline) {
    startElection(alpo)
  }
}

function receive(alpo: AlpoState, message: Message): void {
  const { from, to } = message
  assert(
    to === alpo.serverId && from !== to,
    'a message reaches the server to which it is addressed',
  )
  assert(alpo.clusterMap.includes(from), 'only servers of the cluster map are heard')
  if (isRequest(message) && !checkSenderTerm(alpo, message)) return
  switch (message.kind) {
    case 'appendEntry':
      handleAppendEntry(alpo, message)
      break
    case 'heartbeat':
      handleHeartbeat(alpo, message)
      break
    case 'requestVote':
      handleRequestVote(alpo, message)
      break
    case 'rejection':
      handleRejection(alpo, message)
      break
    case 'appendEntryAnswer':
      handleAppendEntryAnswer(alpo, message)
      break
    case 'heartbeatAnswer':
      handleHeartbeatAnswer(alpo, message)
      break
    case 'requestVoteAnswer':
      handleRequestVoteAnswer(alpo, message)
      break
    default:
      unreachable(message)
  }
}

/**
 * Adds a client's command to the leader's log. The text does not mention clients; other servers
 * refuse the command.
 */
function propose(alpo: AlpoState, { proposalId, command }: Propose): void {
  const { role, currentTerm, log, outbox } = alpo
  if (role.kind !== 'leader') {
    outbox.answers.push({ kind: 'notLeader', proposalId })
    return
  }
  const id = log.lastIndex + 1
  outbox.answers.push({ kind: 'accepted', proposalId, id, term: currentTerm })
  addCommand(alpo, role, entry(id, currentTerm, 'command', command))
}

/* The options, with the limits that make them work. The text does not mention any. */

export interface AlpoOptions {
  /**
   * How long a server waits for its leader: a random time from min to max, chosen again for each
   * wait. The text mentions only the "time of receipt of the last request from the leader". The
   * lecture on Raft uses [T, 2T]. ALPO gets the same, so that its failures do not come from our
   * choice of timeouts.
   */
  readonly electionTimeoutMinMs: Milliseconds
  readonly electionTimeoutMaxMs: Milliseconds
  readonly heartbeatIntervalMs: Milliseconds
}

export const defaultOptions: AlpoOptions = {
  electionTimeoutMinMs: 150,
  electionTimeoutMaxMs: 300,
  heartbeatIntervalMs: 50,
}

export function alpoOptions(given: Partial<AlpoOptions> = {}): AlpoOptions {
  const options = { ...defaultOptions, ...given }
  const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = options
  assert(heartbeatIntervalMs > 0, 'heartbeats are some time apart')
  assert(heartbeatIntervalMs < electionTimeoutMinMs, 'a heartbeat comes before every timeout')
  assert(electionTimeoutMinMs <= electionTimeoutMaxMs, 'timeouts are drawn from min to max')
  return options
}

/* The inputs: everything that can happen to a server. */

/** Identifies a client's proposal until it is answered. Chosen by the driver. */
export type ProposalId = number

/** Time has passed. The server checks its deadlines. */
interface Tick {
  readonly kind: 'tick'
}

/** A request or an answer has arrived from another server of the cluster map. */
interface Receive {
  readonly kind: 'receive'
  readonly message: Message
}

/** A client wants a command to be replicated. */
interface Propose {
  readonly kind: 'propose'
  readonly proposalId: ProposalId
  readonly command: Uint8Array
}

export type Input = Tick | Receive | Propose

/*
 * The effects. For each batch, in order, the driver makes `save` durable and only then does the
 * rest. Accepting an entry is a promise, and so is reporting one's last entry: where the text says
 * "accepted", we take it to mean durable. A leader sends appendEntry after its own save. So when an
 * answer about an entry arrives, the leader's own disk has that entry, and its own acceptance need
 * not be recorded.
 *
 * The term and the vote are not saved. This is how the text describes it (A2, A6), and the first of
 * the lessons in course/alpo.md.
 */

export interface Effects {
  readonly save: Save | null
  readonly send: readonly Message[]
  /** Newly committed entries in the order of their ids. Only the leader returns any. */
  readonly apply: readonly Entry[]
  readonly answers: readonly ProposalAnswer[]
  readonly notices: readonly Notice[]
}

/** The changes to the log on disk. */
export interface Save {
  /** Delete the entries from here on before adding `entries`; null if none are deleted. */
  readonly truncateFrom: LogIndex | null
  readonly entries: readonly Entry[]
}

/** The answer to a proposal. `accepted`: it is in the leader's log, but may still be lost. */
export type ProposalAnswer =
  | {
      readonly kind: 'accepted'
      readonly proposalId: ProposalId
      readonly id: LogIndex
      readonly term: Term
    }
  | { readonly kind: 'notLeader'; readonly proposalId: ProposalId }

/** An event, reported once when it happens. */
export type Notice =
  | {
      readonly kind: 'roleChanged'
      readonly role: 'passive' | 'candidate' | 'leader'
      readonly term: Term
      readonly why: string
    }
  /** A term has two leaders, which the text considers impossible: see replication.ts. */
  | { readonly kind: 'secondLeader'; readonly from: ServerId; readonly term: Term }

/** Collects the effects of steps until the driver takes them. */
export class Outbox {
  /** The first entry that has changed since the last save; null if none has. */
  #changedFrom: LogIndex | null = null
  /** The length of the log as of the last save, if it has changed since then. */
  #givenLength: LogIndex | null = null
  send: Message[] = []
  apply: Entry[] = []
  answers: ProposalAnswer[] = []
  notices: Notice[] = []

  /** Records that the log is about to change from `id` on. */
  changes(log: Log, id: LogIndex): void {
    this.#givenLength ??= log.lastIndex
    this.#changedFrom = Math.min(this.#changedFrom ?? id, id)
  }

  take(log: Log): Effects {
    const { send, apply, answers, notices } = this
    const from = this.#changedFrom
    const isCut = from !== null && from <= (this.#givenLength ?? 0)
    const save =
      from === null
        ? null
        : { truncateFrom: isCut ? from : null, entries: log.slice(from, log.lastIndex + 1) }
    this.#changedFrom = null
    this.#givenLength = null
    this.send = []
    this.apply = []
    this.answers = []
    this.notices = []
    return { save, send, apply, answers, notices }
  }
}
