/**
 * Tries the inactive migrations of this member's program on copies of its state, again and again
 * until they are active. A wrong migration is then detected by the first instance of a deploy. And
 * a leader with a corrected program activates no version whose migration fails on another member.
 */
import { StepQueue, type Steps } from '../base/steps.ts'
import type { ClusterMember } from '../member/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { readBarrier } from '../replica/index.ts'
import type { Activation, FeatureStatus, MigrationTrial } from '../state-machine/index.ts'
import { clientQueryRequest } from '../wire/index.ts'
import type { HostParts } from './parts.ts'

type Failures = readonly (readonly [MigrationTrial, problem: string])[]

/** A migration must fail for this long to be reported, since the state may be briefly invalid. */
export const failureThresholdMs = 2000

/** The pause between two dry runs: while a failure is not confirmed yet, and otherwise. */
const [retryMs, repeatMs] = [50, 2000]

/** The pause is at least this multiple of a dry run's duration, because dry runs delay commands. */
const pauseToTrialRatio = 50

const barrierRequest = clientQueryRequest(1, 'linearizable', readBarrier)

export class MigrationTrials {
  readonly #member: ClusterMember
  readonly #parts: HostParts
  readonly #queue: StepQueue
  #failed: NonNullable<FeatureStatus['failedMigrations']> | null = null
  #failingSince: Milliseconds | null = null
  #hasCaughtUp = false
  #cancel = (): void => {}

  constructor(member: ClusterMember, parts: HostParts) {
    this.#member = member
    this.#parts = parts
    this.#queue = new StepQueue((step) => parts.clock.soon(step))
  }

  get status(): Pick<FeatureStatus, 'failedMigrations'> {
    return this.#hasInactive ? { failedMigrations: this.#failed } : {}
  }

  start(): void {
    if (this.#hasInactive) this.#tryAfter(0)
  }

  close(): void {
    this.#cancel()
    this.#queue.clear()
  }

  /** Returns a trial (a dry run) for each state machine that an activation would migrate. */
  of(activation: Activation | null): readonly MigrationTrial[] {
    return (activation && this.#parts.plan.machine.features?.hooks?.trials(activation)) ?? []
  }

  /** Runs the trials of an activation, and calls `done` later. */
  run(activation: Activation | null, done: (failures: Failures) => void): void {
    const failed = (error: unknown): void => this.#member.fail(error as Error)
    this.#queue.add(failuresOf(this.of(activation)), done, failed)
  }

  get #hasInactive(): boolean {
    const { features } = this.#parts.plan.machine
    if (features === undefined) return false
    return features.known.names.some((name) => !features.has(name) && /migrate\.\d+$/.test(name))
  }

  #tryAfter(delayMs: Milliseconds): void {
    this.#cancel = this.#parts.dialer.later(delayMs, () => this.#try())
  }

  #try(): void {
    const { plan, clock } = this.#parts
    if (plan.machine.features === undefined || !this.#hasInactive) return
    if (!this.#hasCaughtUp) {
      this.#tryAfter(retryMs)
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
      this.#tryAfter(isOpen ? retryMs : Math.max(repeatMs, pauseToTrialRatio * (now - began)))
      if (!isOpen) this.#record(failures)
    })
  }

  #record(failures: Failures): void {
    const before = this.#failed ?? []
    this.#failed = failures.map(([{ machine }, problem]) => ({ machine, problem }))
    for (const { machine, problem } of this.#failed) {
      if (before.some((one) => one.machine === machine)) continue
      this.#parts.emit('warning', { code: 'MIGRATION_FAILED', text: problem })
    }
  }
}

function* failuresOf(trials: readonly MigrationTrial[]): Steps<Failures> {
  const failures: Failures[number][] = []
  for (const trial of trials) {
    const problem = yield* trial.run()
    const subject = trial.machine && `machines.${trial.machine}: `
    if (problem !== null) failures.push([trial, subject + problem])
  }
  return failures
}
