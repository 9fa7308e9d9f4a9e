/**
 * Dry-runs this member's pending migrations on copies of its state, repeatedly, until they are
 * activated. So the first instance of a deploy already detects a faulty migration, and a leader
 * activates no version whose migration fails on another member.
 *
 * Each member's trial counts, because a corrected migration has the same name as the faulty one,
 * which a follower may still have. That follower still stops if its migration fails only on a state
 * that is newer than its last trial.
 */
import { StepQueue, type Steps } from '../../base/steps.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import { readBarrier } from '../../consensus/replica/index.ts'
import type {
  Activation,
  FeatureStatus,
  MigrationTrial,
} from '../../consensus/state-machine/index.ts'
import { clientQueryRequest } from '../../consensus/wire/index.ts'
import type { ActivatingMember, ActivationParts } from './activation-parts.ts'

type TrialFailures = readonly (readonly [MigrationTrial, problem: string])[]

/** A migration must fail for this long to be reported, since the state may be briefly invalid. */
export const failureThresholdMs = 2000

/** The pauses between dry runs: `retryMs` to confirm a failure, otherwise `repeatMs`. */
const [retryMs, repeatMs] = [50, 2000]

/** The pause is at least this multiple of a dry run's duration, because dry runs delay commands. */
const pauseToTrialRatio = 50

const barrierRequest = clientQueryRequest(1, 'linearizable', readBarrier)

export class MigrationTrials {
  readonly #member: ActivatingMember
  readonly #parts: ActivationParts
  readonly #queue: StepQueue
  #failedMigrations: NonNullable<FeatureStatus['failedMigrations']> | null = null
  #failingSince: Milliseconds | null = null
  #hasCaughtUp = false
  #cancelTimer = (): void => {}

  constructor(member: ActivatingMember, parts: ActivationParts) {
    this.#member = member
    this.#parts = parts
    this.#queue = new StepQueue((step) => parts.clock.soon(step))
  }

  get status(): Pick<FeatureStatus, 'failedMigrations'> {
    return this.#hasInactiveMigration ? { failedMigrations: this.#failedMigrations } : {}
  }

  start(): void {
    if (this.#hasInactiveMigration) this.#scheduleTrials(0)
  }

  close(): void {
    this.#cancelTimer()
    this.#queue.clear()
  }

  /** Returns a trial (a dry run) for each state machine that an activation would migrate. */
  of(activation: Activation | null): readonly MigrationTrial[] {
    return (activation && this.#parts.plan.machine.features?.hooks?.trials(activation)) ?? []
  }

  /** Runs the trials of an activation, and calls `done` later. */
  run(activation: Activation | null, done: (failures: TrialFailures) => void): void {
    const failed = (error: unknown): void => this.#member.fail(error as Error)
    this.#queue.add(failuresOf(this.of(activation)), done, failed)
  }

  get #hasInactiveMigration(): boolean {
    const { features } = this.#parts.plan.machine
    if (features === undefined) return false
    return features.known.names.some((name) => !features.has(name) && /migrate\.\d+$/.test(name))
  }

  #scheduleTrials(delayMs: Milliseconds): void {
    this.#cancelTimer = this.#parts.dialer.later(delayMs, () => this.#runTrials())
  }

  #runTrials(): void {
    const { plan, clock } = this.#parts
    if (plan.machine.features === undefined || !this.#hasInactiveMigration) return
    if (!this.#hasCaughtUp) {
      this.#scheduleTrials(retryMs)
      this.#member.handleClient(barrierRequest, ({ status }) => {
        this.#hasCaughtUp ||= status === 'ok'
      })
      return
    }
    const { known, initialStates = {} } = plan.machine.features.status
    const began = clock.now()
    this.run({ ...known, initialStates }, (failures) => {
      const now = clock.now()
      this.#failingSince = failures.length === 0 ? null : (this.#failingSince ?? now)
      const isOpen = this.#failingSince !== null && now - this.#failingSince < failureThresholdMs
      this.#scheduleTrials(isOpen ? retryMs : Math.max(repeatMs, pauseToTrialRatio * (now - began)))
      if (!isOpen) this.#recordFailures(failures)
    })
  }

  #recordFailures(failures: TrialFailures): void {
    const before = this.#failedMigrations ?? []
    this.#failedMigrations = failures.map(([{ machine }, problem]) => ({ machine, problem }))
    for (const { machine, problem } of this.#failedMigrations) {
      if (before.some((one) => one.machine === machine)) continue
      this.#parts.emit('warning', { code: 'MIGRATION_FAILED', text: problem })
    }
  }
}

function* failuresOf(trials: readonly MigrationTrial[]): Steps<TrialFailures> {
  const failures: TrialFailures[number][] = []
  for (const trial of trials) {
    const problem = yield* trial.run()
    const subject = trial.machine && `machines.${trial.machine}: `
    if (problem !== null) failures.push([trial, subject + problem])
  }
  return failures
}
