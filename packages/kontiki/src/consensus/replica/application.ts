/** Applies entries and snapshots to the state machine, and tells the replica's other parts. */
import type { Steps } from '../../base/steps.ts'
import { type Entry, leaderIdOf, type ServerId, type Snapshot } from '../raft/index.ts'
import type { Applier, SessionMachine } from '../state-machine/index.ts'
import type { CatchUp } from './catch-up.ts'
import type { ClientService } from './client-service.ts'
import type { DiskMachines } from './disk-machines.ts'
import type { RaftDriver } from './driver.ts'
import type { Observations } from './observer.ts'
import type { ReplicaEvents } from './parts.ts'
import type { SnapshotWait } from './snapshot-wait.ts'
import type { StateChecks } from './state-checks.ts'
import { mixedOrigin } from './state-digests.ts'

interface ApplicationParts {
  readonly id: ServerId
  readonly driver: RaftDriver
  readonly sessions: SessionMachine
  readonly applier: Applier
  readonly disks: DiskMachines | null
  /** Whether the state must be fetched from the leader. This replica then applies nothing. */
  readonly lacksState: boolean
  readonly checks: StateChecks
  readonly catchUp: CatchUp
  readonly snapshotWait: SnapshotWait
  readonly service: ClientService
  readonly observations: Observations
  readonly events: Partial<ReplicaEvents>
}

export class Application {
  readonly #parts: ApplicationParts
  /** Whether a snapshot is partly restored, or not yet fetched. No entry is applied meanwhile. */
  #isRestoring: boolean

  constructor(parts: ApplicationParts) {
    this.#parts = parts
    this.#isRestoring = parts.lacksState
  }

  /** Whether an entry is partly applied, or a snapshot partly restored. */
  get isChanging(): boolean {
    return this.#parts.sessions.isApplying || this.#isRestoring
  }

  /** Replaces the state by a snapshot, in steps. */
  *restore(chunks: Iterable<Uint8Array>, snapshot: Snapshot): Steps<void> {
    const { id, driver, sessions, applier, disks, checks, catchUp, service, events } = this.#parts
    if (this.#parts.lacksState) return
    const read = checks.machines?.restoring()
    const sender = leaderIdOf(driver.state) ?? id
    this.#isRestoring = true
    disks?.restoring(snapshot)
    const origin = (yield* sessions.restoreInSteps(chunks, read)) ?? sender
    disks?.checkApplied(snapshot.lastIndex)
    this.#isRestoring = false
    disks?.restoring(null)
    const isMixed = origin !== id && disks?.didRestoreKeepFiles === true
    checks.digests?.restored(isMixed ? mixedOrigin : origin)
    checks.machines?.restored(snapshot.lastIndex, origin, snapshot.size)
    applier.restored(snapshot.lastIndex, snapshot.lastTerm)
    catchUp.update()
    events.restored?.(snapshot)
    service.restored(snapshot.lastIndex)
  }

  /** Applies an entry, or its next step. The result tells the driver how to go on. */
  apply(entry: Entry): 'snapshot' | 'unfinished' | 'waiting' | 'finished' | 'settled' | undefined {
    const { driver, sessions, applier, disks, checks, catchUp, service, events } = this.#parts
    const mustWait = disks !== null || this.#parts.lacksState
    if (this.#isRestoring) return mustWait ? 'waiting' : 'unfinished'
    const wasApplying = sessions.isApplying
    if (this.#parts.snapshotWait.step()) return 'snapshot'
    checks.machines?.beforeApply()
    const outcome = applier.applyStep(entry)
    if (outcome === null) return disks?.consumeWaitFlag() === true ? 'waiting' : 'unfinished'
    disks?.checkApplied(entry.index)
    const settled = disks?.endsBatch(entry.index) ? 'settled' : undefined
    const progress = wasApplying ? 'finished' : settled
    checks.applied(entry, outcome)
    if (driver.isStopped) return progress
    if (catchUp.copy !== 'current') catchUp.update()
    const mayBeWrong = disks?.mayBeWrong(entry, outcome) ?? false
    const needsAgreement = sessions.definedResultOf(entry.index, outcome) !== null
    events.applied?.(entry, outcome, mayBeWrong || needsAgreement)
    service.applied(entry, outcome, mayBeWrong)
    this.#parts.observations.observer?.scheduleReport()
    if (checks.machines?.claimSnapshot() !== true) return progress
    // End the batch, so that the snapshot is that of this entry on all servers.
    driver.takeSnapshot()
    return 'finished'
  }
}
