/**
 * On a leader: activates new features of the state machine. The reasons are in
 * docs/decisions/0014-new-features-are-activated-by-the-log.md, and for migrations in
 * docs/decisions/0050-a-migration-is-tried-at-its-entry.md.
 */
import type { ClusterMember } from '../member/index.ts'
import type { Term } from '../raft/index.ts'
import { failure, type Replica, type Reply } from '../replica/index.ts'
import type { Activation, FeatureStatus } from '../state-machine/index.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../wire/index.ts'
import type { AskStatus } from './comparison.ts'
import type { MigrationTrials } from './migration-trials.ts'
import type { HostParts } from './parts.ts'

/** The features of each member, with the leader's first; null if a member has not answered. */
type Answers = readonly (FeatureStatus | null)[]

/** The time in which a leader adds no command to its log, so that its state does not change. */
interface Pause {
  readonly replica: Replica
  readonly term: Term
  readonly held: [ClientRequestMessage, Reply][]
  bytes: number
}

/** A paused leader refuses further requests as overloaded, and their clients repeat them. */
const [heldMax, heldBytesMax] = [16_384, 64 * 1024 * 1024]

/** While a member has not answered, a short interval of checks repeats no question sooner. */
const unansweredMs = 100

/** An entry without effect. Its response shows that all earlier requests have been applied. */
const lastRequest = requestOf('closeSession', 1, { clientId: 0 })

export class Activator {
  readonly #member: ClusterMember
  readonly #trials: MigrationTrials
  readonly #parts: HostParts
  #pause: Pause | null = null
  #nextQuestionAt = -Infinity

  constructor(member: ClusterMember, trials: MigrationTrials, parts: HostParts) {
    this.#member = member
    this.#trials = trials
    this.#parts = parts
  }

  /** Asks all members for their features, and activates those that all have. */
  check(askStatus: AskStatus): void {
    const { replica, id: ownId } = this.#member
    if (this.#pause !== null && this.#lasts(this.#pause)) return
    if (replica === null || !replica.hasInactiveFeatures) return
    const now = this.#parts.clock.now()
    if (now < this.#nextQuestionAt) return
    this.#nextQuestionAt = now + unansweredMs
    const { addresses, features } = this.#member.status()
    const others = Object.entries(addresses).filter(([id]) => id !== ownId)
    // The own status counts too, because it omits features that a worker of this member lacks.
    const answers = [features]
    if (others.length === 0) this.#activate(replica, answers)
    for (const [id, address] of others) {
      askStatus(id, address, (status) => {
        answers.push(status?.features ?? null)
        if (answers.length > others.length) this.#activate(replica, answers)
      })
    }
  }

  /** Keeps a request until the end of a pause. Returns false if the request need not wait. */
  holds(request: ClientRequestMessage, reply: Reply): boolean {
    const pause = this.#pause
    if (pause === null) return false
    if (request.kind !== 'clientRequest' && request.kind !== 'registerClientRequest') return false
    pause.bytes += 'command' in request ? request.command.length : 0
    if (pause.held.length < heldMax && pause.bytes < heldBytesMax) pause.held.push([request, reply])
    else reply(responseTo(request, failure('overloaded', 'the leader tries a migration')))
    return true
  }

  /** Ends a pause, and passes its requests to the server. */
  release(): void {
    const held = this.#pause?.held ?? []
    this.#pause = null
    const server = this.#member.replica ?? this.#member
    for (const [request, reply] of held) server.handleClient(request, reply)
  }

  #activate(replica: Replica, answers: Answers): void {
    this.#nextQuestionAt = -Infinity
    if (this.#pause !== null || !replica.hasInactiveFeatures) return
    const agreed = this.#agreed(answers)
    if (this.#trials.of(agreed).length === 0) {
      propose(replica, agreed)
      return
    }
    const pause: Pause = { replica, term: replica.state.currentTerm, held: [], bytes: 0 }
    this.#pause = pause
    replica.handleClient(lastRequest, ({ status }) => {
      this.#parts.defer(() => {
        if (!this.#lasts(pause)) return
        if (status === 'ok') this.#tryAtEntry(pause, answers)
        else this.release()
      })
    })
  }

  /** Tries the migrations on the state that the next entry will find. */
  #tryAtEntry(pause: Pause, answers: Answers): void {
    let activation = this.#agreed(answers)
    this.#trials.run(activation, (failures) => {
      if (!this.#lasts(pause)) return
      for (const [trial, problem] of failures) {
        trial.report(problem)
        activation &&= trial.withhold(activation)
      }
      propose(pause.replica, activation)
      this.release()
    })
  }

  /** Returns the next activation, without the migrations that a member may be unable to run. */
  #agreed(answers: Answers): Activation | null {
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

  /** Returns whether a pause continues. Ends it if another leader may have added commands. */
  #lasts(pause: Pause): boolean {
    if (pause !== this.#pause) return false
    const { replica, term } = pause
    const leads = replica.state.role.kind === 'leader' && replica.state.currentTerm === term
    if (!leads || replica !== this.#member.replica) this.release()
    return this.#pause !== null
  }
}

function propose(replica: Replica, activation: Activation | null): void {
  if (activation !== null) replica.activateFeatures(activation)
}
