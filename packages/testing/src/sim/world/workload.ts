/**
 * The simple clients of the course project, which have no sessions. They propose unique commands,
 * usually to the leader, and record what happens to each.
 *
 * An accepted proposal is settled when its server applies any entry at its index. If the entry is
 * truncated from that server's log, the client learns that the outcome is unknown: other servers
 * may hold the entry and still commit it.
 */
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type {
  Entry,
  LogIndex,
  Milliseconds,
  ProposalAnswer,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { defineChecks } from '../checkers/index.ts'
import type { Mark, Marks } from '../trace/coverage.ts'
import { BrokenPromise } from './failure.ts'
import type { SimServer } from './machine.ts'
import type { WorkloadOptions } from './options.ts'
import type { ServerProcess } from './process.ts'

/**
 * Status of a proposal. `asked`: on its way, or not answered yet. `cut`: removed from the log of
 * the server that accepted it. `silent`: that server has ended. `lost`: another entry was committed
 * in its place, so it had no effect.
 */
export type ProposalStatus =
  | 'asked'
  | 'refused'
  | 'accepted'
  | 'cut'
  | 'committed'
  | 'lost'
  | 'silent'

export interface Proposal {
  readonly id: number
  readonly command: Uint8Array
  readonly askedAt: Milliseconds
  status: ProposalStatus
  /** The index at which the proposal was accepted; 0 until then. */
  index: LogIndex
  term: Term
  /** When its client learned the result. */
  settledAt: Milliseconds
  /** Whether its client has disconnected, and so never learns the result. */
  readonly isAnswerLost: boolean
}

const checking = defineChecks('core', ['a proposal ends as reported'])

const refusalMarks: Readonly<Record<string, Mark>> = {
  tooLarge: 'proposal refused as too large',
  overloaded: 'proposal refused by an overloaded leader',
  diskFull: 'proposal refused because a disk is full',
}

export class Workload {
  readonly proposals: Proposal[] = []
  /** The proposal committed at each index, once some server has applied it. */
  readonly committed: (Proposal | null)[] = []
  readonly #options: WorkloadOptions
  readonly #random: Random
  readonly #marks: Marks
  readonly #now: () => Milliseconds

  constructor(options: WorkloadOptions, random: Random, marks: Marks, now: () => Milliseconds) {
    this.#options = options
    this.#random = random
    this.#marks = marks
    this.#now = now
  }

  /** Time until the next burst. */
  pauseMs(): Milliseconds {
    return -this.#options.everyMs * Math.log(1 - this.#random.float())
  }

  burst(): number {
    return this.#random.integer(1, this.#options.burstMax)
  }

  /** Selects the server for a proposal: usually the last known leader, otherwise a random one. */
  pickServer(servers: readonly SimServer[], leader: SimServer | null): SimServer {
    if (leader === null || this.#random.chance(this.#options.strayChance)) {
      return this.#random.pick(servers)
    }
    return leader
  }

  /** Creates a proposal that has not reached any server yet. */
  propose(): Proposal {
    const proposal: Proposal = {
      id: this.proposals.length,
      command: this.#drawCommand(this.proposals.length),
      askedAt: this.#now(),
      status: 'asked',
      index: 0,
      term: 0,
      settledAt: Number.POSITIVE_INFINITY,
      isAnswerLost: this.#random.chance(this.#options.lostAnswerChance),
    }
    this.proposals.push(proposal)
    return proposal
  }

  answered(life: ServerProcess, answer: ProposalAnswer): void {
    const proposal = this.proposals[answer.proposalId] as Proposal
    if (proposal.status !== 'asked') {
      throw new BrokenPromise(`proposal ${proposal.id} is answered twice`)
    }
    if (answer.kind === 'refused') {
      proposal.status = 'refused'
      this.#marks.hit(refusalMarks[answer.refusal] ?? 'proposal refused by a follower')
      return
    }
    proposal.status = 'accepted'
    proposal.index = answer.index
    proposal.term = answer.term
    life.trackProposal(proposal)
  }

  /**
   * Records that a server has applied `entry`. `promised` lists the proposals that this server had
   * accepted at the entry's index.
   */
  applied(entry: Entry, promised: readonly Proposal[]): void {
    for (const proposal of promised) {
      const isKept = proposal.term === entry.term
      proposal.status = isKept ? 'committed' : 'lost'
      proposal.settledAt = this.#now()
      this.#marks.hit(isKept ? 'proposal committed' : 'proposal lost')
    }
    if (entry.index <= this.committed.length) return
    this.committed.push(entry.kind === 'command' ? this.#checkFirstApplication(entry) : null)
  }

  /** Records that the accepting server has truncated the entries of these proposals. */
  cut(proposals: readonly Proposal[]): void {
    for (const proposal of proposals) proposal.status = 'cut'
    this.#marks.hit('proposal cut off')
  }

  /** Records that a process has ended, so its open proposals will never be answered. */
  ended(promised: Iterable<Proposal>): void {
    for (const proposal of promised) proposal.status = 'silent'
  }

  /**
   * Checks an entry that is applied for the first time: it must be a proposal, committed only once.
   */
  #checkFirstApplication(entry: Entry): Proposal {
    const proposal = this.proposals[commandNumberOf(entry.command)]
    if (proposal === undefined) {
      throw new BrokenPromise(`entry ${entry.index} has a command that no client proposed`)
    }
    checking('a proposal ends as reported')
    const { id, status, index, term } = proposal
    if (status === 'refused' || status === 'lost') {
      throw new BrokenPromise(
        `proposal ${id} was reported as ${status}, but committed at ${entry.index}@${entry.term}`,
      )
    }
    if (index !== 0 && (index !== entry.index || term !== entry.term)) {
      throw new BrokenPromise(
        `proposal ${id} was accepted at ${index}@${term}, but is committed at ` +
          `${entry.index}@${entry.term}`,
      )
    }
    proposal.index = entry.index
    proposal.term = entry.term
    return proposal
  }

  /** Draws a command such as `c12`, where 12 is its id. Some get binary padding. */
  #drawCommand(id: number): Uint8Array {
    const name = utf8Encode(`c${id}`)
    const length = this.#random.integer(0, this.#options.paddingMax)
    // Now and then a command is too large, so that the server refuses it.
    const padding = length > 0 && this.#random.chance(0.001) ? 5000 : length
    if (padding === 0) return name
    const bytes = new Uint8Array(name.length + 1 + padding)
    bytes.set(name)
    bytes.fill(this.#random.chance(0.5) ? 0x2e : 0xff, name.length + 1)
    return bytes
  }
}

/** Returns the id of a command such as `c12`; -1 if the workload did not create the command. */
function commandNumberOf(command: Uint8Array): number {
  return Number(/^c(\d+)/.exec(String.fromCharCode(...command.subarray(0, 16)))?.[1] ?? -1)
}
