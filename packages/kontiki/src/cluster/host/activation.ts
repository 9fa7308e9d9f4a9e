/**
 * On a leader: activates new features of the state machine. In a rolling deploy, old and new
 * programs would execute commands differently. So when all members report a feature, the leader
 * appends an entry that activates it, and all servers change their behaviour at that index, also in
 * a replay. It is a session entry, which clients cannot create.
 *
 * - Features include the names of commands, so a forgotten version does not make the states differ.
 * - Learners and members that are down count, because they would stop when they return. Only the
 *   first activation, before any command, and the established features need just a majority.
 * - Kontiki's own features do not wait for a first use, which may come while a member is down.
 * - A migration that throws at its entry stops every member. So the leader holds commands back,
 *   applies its log, and tries the migration on a copy of exactly the state that the entry will
 *   find. Skipping a failed migration would not do: a corrected program would run it in a replay.
 */
import { leaderIdOf, type Term } from '../../consensus/raft/index.ts'
import { failure, type Replica, type Reply } from '../../consensus/replica/index.ts'
import {
  type Activation,
  activationOf,
  type FeatureStatus,
  featuresToActivate,
  isFeatureListed,
} from '../../consensus/state-machine/index.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../consensus/wire/index.ts'
import type { ActivatingHost, ActivatingMember, ActivationParts } from './activation-parts.ts'
import { leadershipRequest } from './leadership-request.ts'
import type { MigrationTrials } from './migration-trials.ts'

/** The features of each member, with the leader's first; null if a member has not answered. */
type Answers = readonly (FeatureStatus | null)[]

/** A period in which a leader adds no command to its log, so that its state does not change. */
interface WritePause {
  readonly replica: Replica
  readonly term: Term
  readonly held: [ClientRequestMessage, Reply][]
  bytes: number
}

/** The limits for requests held in a write pause. Further requests are refused as overloaded. */
const [heldMax, heldBytesMax] = [16_384, 64 * 1024 * 1024]

/** While a member has not answered, it is asked again only after this time. */
const featureRetryMs = 100

/** With no feature to activate, the leader checks the members for a rollback at most this often. */
const rollbackCheckMs = 900

/** An entry without effect. Its response shows that all earlier requests have been applied. */
const barrierRequest = requestOf('closeSession', 1, { clientId: 0 })

export class Activator {
  readonly #host: ActivatingHost
  readonly #member: ActivatingMember
  readonly #trials: MigrationTrials
  readonly #parts: ActivationParts
  readonly #requestLeadership: () => void
  #pause: WritePause | null = null
  #nextCheckAt = -Infinity
  /** The term in which this leader is known to have applied all activations in its log. */
  #fullyAppliedTerm: Term | null = null
  #isRelayingQuery = false

  constructor(host: ActivatingHost, trials: MigrationTrials, parts: ActivationParts) {
    this.#host = host
    this.#member = host.member
    this.#trials = trials
    this.#parts = parts
    this.#requestLeadership = leadershipRequest(host.member, host)
  }

  /** Asks all members for their features, and activates those that all support. */
  check(): void {
    if (this.#pause !== null && this.#pauseContinues(this.#pause)) return
    const { features } = this.#parts.plan.machine
    if (features === undefined || this.#host.leadsWithOldState) return
    if (this.#leader === null) {
      if (features.lacking.length > 0) this.#requestLeadership()
      return
    }
    const hasNew = featuresToActivate(features.offered, []) !== null
    const now = this.#parts.clock.now()
    if (now < this.#nextCheckAt || (!hasNew && features.unused.length === 0)) return
    this.#nextCheckAt = now + (hasNew ? featureRetryMs : rollbackCheckMs)
    this.#collectFeatures((answers) => {
      if (hasNew) this.#nextCheckAt = -Infinity
      const replica = this.#leader
      if (this.#pause !== null || replica === null || this.#host.leadsWithOldState) return
      const agreed = this.#agreedActivation(answers)
      if (this.#trials.of(agreed).length === 0) this.#propose(replica, answers, agreed, [])
      else this.#beginPause(replica)
    })
  }

  /** Holds a request while the leader pauses commands. Returns false if it need not wait. */
  holds(request: ClientRequestMessage, reply: Reply): boolean {
    const isFirstUse = this.#mayBeFirstUse(request)
    if (this.#pause === null && (isFirstUse || this.#awaitsEstablished(request))) {
      if (this.#leader !== null) this.#beginPause(this.#leader)
      else this.#forwardToLeader(request)
    }
    const pause = this.#pause
    const writes = request.kind === 'clientRequest' || request.kind === 'registerClientRequest'
    if (pause === null) return false
    // A lone server migrates at its start, so that even its first query sees the new version.
    const isAlone = pause.replica.state.configuration.addresses.size === 1
    if (!(writes || isFirstUse) && !(isAlone && request.kind === 'clientQueryRequest')) return false
    pause.bytes += 'command' in request ? request.command.length : 0
    if (pause.held.length < heldMax && pause.bytes < heldBytesMax) pause.held.push([request, reply])
    else reply(responseTo(request, failure('overloaded', 'the leader activates a new program')))
    return true
  }

  /** Ends the pause, and handles the held requests. With `mayHold`, they may begin a new pause. */
  release(mayHold = false): void {
    const held = this.#pause?.held ?? []
    this.#pause = null
    const server = this.#member.replica ?? this.#member
    for (const [request, reply] of held) {
      if (!mayHold || !this.holds(request, reply)) server.handleClient(request, reply)
    }
  }

  /** The replica if it leads and no migration to the store is pending; otherwise null. */
  get #leader(): Replica | null {
    const { replica } = this.#member
    const leads = replica?.state.role.kind === 'leader' && !replica.isStopped
    return leads && this.#parts.migration?.isPending !== true ? replica : null
  }

  /** Whether a request is a command that an old rule would apply, if it entered the log now. */
  #awaitsEstablished({ kind }: ClientRequestMessage): boolean {
    return kind === 'clientRequest' && Boolean(this.#parts.plan.machine.features?.lacking.length)
  }

  #missingFeaturesOf(request: ClientRequestMessage): readonly string[] {
    const { features } = this.#parts.plan.machine
    if (features === undefined) return []
    if (request.kind === 'clientRequest') return features.lackedBy(request.command, 'command')
    return request.kind === 'clientQueryRequest' ? features.lackedBy(request.query, 'query') : []
  }

  #mayBeFirstUse(request: ClientRequestMessage): boolean {
    const { features } = this.#parts.plan.machine
    const lacked = this.#missingFeaturesOf(request)
    if (features === undefined || lacked.length === 0) return false
    if (features.unused.some((name) => isFeatureListed(name, lacked))) return true
    // Until the leader has applied its whole log, it cannot tell whether a feature is unused.
    const term = this.#leader?.state.currentTerm
    return term !== undefined && term !== this.#fullyAppliedTerm && !this.#host.hasBootstrapped
  }

  /** Sends the leader a query that needs an inactive feature, so that the leader activates it. */
  #forwardToLeader(request: ClientRequestMessage): void {
    const { replica } = this.#member
    const leaderId = replica && leaderIdOf(replica.state)
    if (request.kind !== 'clientQueryRequest' || leaderId === null || this.#isRelayingQuery) return
    this.#isRelayingQuery = true
    const query = Uint8Array.from(request.query)
    const fields = { consistency: 'stale', query, origin: '', originTerm: 0 } as const
    const options = { address: this.#member.addressOf(leaderId), timeoutMs: rollbackCheckMs }
    const done = (): void => {
      this.#isRelayingQuery = false
    }
    // Deferred, because this client may still be in the middle of sending the original request.
    this.#parts.defer(() => this.#host.client.call('query', fields, options, done))
  }

  #collectFeatures(done: (answers: Answers) => void): void {
    const { addresses, features } = this.#member.status()
    const others = Object.entries(addresses).filter(([id]) => id !== this.#member.id)
    // This member's status counts too: it omits features that one of its workers lacks.
    const answers = [features]
    const add = (answer: FeatureStatus | null): void => {
      if (answers.push(answer) > others.length) done(answers)
    }
    if (others.length === 0) done(answers)
    for (const [id, address] of others) {
      if (this.#pause !== null) this.#requestFeatures(id, address, add)
      else this.#host.statusOf(id, address, (status) => add(status?.features ?? null))
    }
  }

  /**
   * Asks a member for its features, unless it is down. Retries on failure, because the first
   * request after a member's restart can use the connection to its former process.
   */
  #requestFeatures(
    id: string,
    address: string,
    done: (one: Answers[0]) => void,
    attempts = 3,
  ): void {
    const { peers, electionTimeoutMs } = this.#member.status()
    const isSilent = (peers?.find((one) => one.id === id)?.contactMs ?? 0) > electionTimeoutMs[1]
    if (attempts === 0 || isSilent || !this.#member.transport.connectedAs(id))
      return void done(null)
    this.#host.statusOf(id, address, (status) => {
      if (status === null) this.#requestFeatures(id, address, done, attempts - 1)
      else done(status.features)
    })
  }

  #beginPause(replica: Replica): void {
    const pause: WritePause = { replica, term: replica.state.currentTerm, held: [], bytes: 0 }
    this.#pause = pause
    this.#whenApplied(pause, () => {
      this.#collectFeatures(
        (answers) => this.#pauseContinues(pause) && this.#tryMigrations(pause, answers),
      )
    })
  }

  /** Calls `done` when the leader has applied its whole log, unless the pause ends before. */
  #whenApplied(pause: WritePause, done: () => void): void {
    pause.replica.handleClient(barrierRequest, ({ status }) => {
      this.#parts.defer(() => {
        if (!this.#pauseContinues(pause)) return
        if (status !== 'ok') return this.release()
        this.#fullyAppliedTerm = pause.term
        done()
      })
    })
  }

  /** Dry-runs the migrations on the paused state, and activates those that pass. */
  #tryMigrations(pause: WritePause, answers: Answers): void {
    const used = [...new Set(pause.held.flatMap(([request]) => this.#missingFeaturesOf(request)))]
    let activation = this.#agreedActivation(answers)
    this.#trials.run(activation, (failures) => {
      if (!this.#pauseContinues(pause)) return
      for (const [trial, problem] of failures) {
        trial.report(problem)
        activation &&= trial.withhold(activation)
      }
      if (!this.#propose(pause.replica, answers, activation, used)) this.release(true)
      else this.#whenApplied(pause, () => this.release(true))
    })
  }

  /** Proposes the next activation. Returns false if none is due. */
  #propose(replica: Replica, all: Answers, agreed: Activation | null, used: string[]): boolean {
    const { features } = this.#parts.plan.machine
    const answers = all.filter((one) => one !== null)
    const isFirstProgram = this.#host.hasBootstrapped
    const activation = features && activationOf(features, { answers, agreed, used, isFirstProgram })
    if (!activation) return false
    this.#fullyAppliedTerm = null
    replica.activateFeatures(activation)
    return true
  }

  /** Returns the next activation, without migrations that failed or are untried on a member. */
  #agreedActivation(answers: Answers): Activation | null {
    let activation = this.#parts.plan.machine.features?.nextActivation(answers) ?? null
    const isEarly = answers.slice(1).some((one) => one?.failedMigrations === null)
    for (const trial of this.#trials.of(activation)) {
      const failed = answers
        .flatMap((one) => one?.failedMigrations ?? [])
        .find(({ machine }) => machine === trial.machine)
      if (failed !== undefined) trial.report(failed.problem)
      if (failed !== undefined || isEarly) activation &&= trial.withhold(activation)
    }
    return activation
  }

  /** Returns whether the pause is still in effect. Ends it if this server has lost leadership. */
  #pauseContinues(pause: WritePause): boolean {
    if (pause !== this.#pause) return false
    const { replica, term } = pause
    const leads = replica.state.role.kind === 'leader' && replica.state.currentTerm === term
    if (!leads || replica !== this.#member.replica) this.release()
    return this.#pause !== null
  }
}
