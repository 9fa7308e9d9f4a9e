/** One state machine of a program, with the kinds of digests by which the servers compare it. */
import { utf8Encode } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'
import { finish } from '../../base/steps.ts'
import type { ProgramMachine, Runner, RunningDigest, StateDigest } from '../state-machine/index.ts'
import type { Subject } from './digest-track.ts'
import type { ReplayRecord } from './replay-records.ts'
import { SnapshotDigests } from './snapshot-digests.ts'

/** The digest of a state machine in a replay record. */
export interface MachineDigest extends Subject, StateDigest {}

export class ComparedMachine {
  readonly name: string
  readonly machine: ProgramMachine
  /** Hashes small snapshots; null if the state machine has a better digest. */
  readonly snapshots: SnapshotDigests | null
  /** The subject of the running digest, for which answers wait. */
  readonly answers: Subject

  constructor(name: string, machine: ProgramMachine, restoreChanged: () => void) {
    this.name = name
    this.machine = machine
    this.snapshots = machine.digestState ? null : new SnapshotDigests(machine, restoreChanged)
    this.answers = this.subject('running', 'answers')
  }

  /** Null unless this is an active `defineMachine`, in a log that has enabled the digest. */
  get running(): RunningDigest | null {
    return this.machine.runningDigest?.() ?? null
  }

  get isActive(): boolean {
    return this.machine.features?.active !== null
  }

  /** Returns a kind of digest. Stored replay records contain its key. */
  subject(kind: Subject['kind'], label: string | number): Subject {
    return { key: crc32(utf8Encode(`${this.name} ${label}`), 0), name: this.name, kind }
  }

  /**
   * Returns a digest that a restart and a correct deploy leave unchanged; null if there is no quick
   * one. If the record `before` has the checksum of a small state, that is computed too.
   */
  digestForReplay(before?: ReplayRecord): MachineDigest | null {
    const { machine, running, snapshots } = this
    if (running?.coversChanges) {
      return { ...this.subject('record', 'changes'), digest: running.changes, basis: 0, bytes: 0 }
    }
    if (snapshots !== null) {
      const found = snapshots.take()
      return found && { ...this.subject('snapshot', 'snapshot'), ...found }
    }
    const bases = machine.checksumBases?.()
    const isStored = (basis: number) => before?.states.has(this.subject('state', basis).key)
    if (bases !== undefined && !bases.some(isStored)) return null
    const found = this.#digestOfState()
    return (
      found && {
        ...this.subject('state', found.basis),
        ...found,
        digest: found.digest >>> 0,
        basis: 0,
      }
    )
  }

  #digestOfState(): StateDigest | null {
    const { machine } = this
    try {
      return machine.checksum ? finish(machine.checksum()) : (machine.digestState?.() ?? null)
    } catch {
      // The program's `digestState` has thrown. The results are still compared.
      return null
    }
  }
}

/** `restoreChanged` is called if a restored state does not reproduce its snapshot. */
export function comparedMachines(
  runner: Runner,
  restoreChanged: () => void = () => {},
): ComparedMachine[] {
  return runner
    .programMachines()
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([name, machine]) => new ComparedMachine(name, machine, restoreChanged))
}

/** Returns the digest of each active state machine, or null for one without a digest. */
export function replayDigests(
  machines: readonly ComparedMachine[],
  before?: ReplayRecord,
): (MachineDigest | null)[] {
  return machines.filter(({ isActive }) => isActive).map((one) => one.digestForReplay(before))
}
