/**
 * Connects the checks of a program's state machines: the agreement between the servers, the answers
 * that wait for it, the checksums of whole states, and the replay after a restart.
 */
import { noBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { type Entry, type LogIndex, type ServerId, serversOf } from '../raft/index.ts'
import type { Outcome, RunningDigest } from '../state-machine/index.ts'
import { encodeDigestReport, type MarksReport } from '../wire/index.ts'
import { Agreement } from './agreement.ts'
import { type ComparedMachine, comparedMachines, replayDigests } from './compared-machine.ts'
import type { Subject } from './digest-track.ts'
import { disputeText, MajorityAnswers } from './majority-answers.ts'
import { nondeterminism, ReplayCheck } from './replay-check.ts'
import { ReplayRecorder } from './replay-recorder.ts'
import type { CheckParts } from './state-checks.ts'
import { StateChecksums } from './state-checksums.ts'

export class MachineChecks {
  readonly replay: ReplayRecorder
  readonly answers: MajorityAnswers
  readonly #parts: CheckParts
  readonly #machines: readonly ComparedMachine[]
  readonly #checksums = new Map<ComparedMachine, StateChecksums>()
  readonly #agreement: Agreement
  /** The running digests that a majority must confirm before this server is ready. */
  #unconfirmed: (readonly [ComparedMachine, LogIndex])[] = []
  /** The differences that have had a warning since the start. */
  readonly #warned = new Set<string>()
  #wantsSnapshot = false

  constructor(parts: CheckParts) {
    const { driver, runner, clock } = parts
    const now = (): number => clock.now()
    this.#parts = parts
    this.#machines = comparedMachines(runner, () => this.#warnOfRestore())
    const agreement = this.#makeAgreement()
    this.#agreement = agreement
    this.replay = this.#makeRecorder()
    const machines = this.#machines
    this.answers = new MajorityAnswers({ state: driver.state, runner, machines, agreement, now })
    for (const machine of machines.filter((one) => one.machine.runningDigest)) {
      this.#checksums.set(machine, this.#makeChecksums(machine))
    }
  }

  /** Whether this server may yet stop, because its replay or its state is not checked. */
  get isPending(): boolean {
    const agreement = this.#agreement
    this.#unconfirmed = this.#unconfirmed.filter(([{ name, answers }, index]) => {
      return agreement.track(answers.key).agreedIndex < index && !agreement.disputes.has(name)
    })
    return this.replay.isPending || this.#unconfirmed.length > 0
  }

  /** Why a state machine refuses its calls; null if none does. */
  get dispute(): string | null {
    const [first] = this.#agreement.disputes
    return first === undefined ? null : disputeText(this.#parts.driver.state.id, ...first)
  }

  /**
   * Returns the error for results that differ from the majority's, if a state machine is known to
   * be the cause; otherwise null.
   */
  get outvotedError(): Error | null {
    const found = this.#agreement.openDifference()
    const { id } = this.#parts.driver.state
    return found && outvotedError(id, found.subject.name, found.index, found.other)
  }

  /** Must be called after the start, when the latest snapshot is restored. */
  started(): void {
    const bytes = this.#parts.driver.state.snapshot?.size ?? 0
    for (const { name, snapshots } of this.#machines) snapshots?.begin(name === '' ? bytes : 0)
  }

  /** Must be called when the server has caught up with its leader. */
  caughtUp(): void {
    this.#unconfirmed = this.#machines.map((one) => [one, one.running?.index ?? 0])
    if (this.isPending) this.#agreement.ask()
  }

  /** Must be called before an entry changes the state. */
  beforeApply(): void {
    for (const { snapshots } of this.#machines) snapshots?.verify()
  }

  /** Throws `ReplayChanged` if the server must stop. */
  applied(entry: Entry, outcome: Outcome): void {
    const { driver, sessions } = this.#parts
    this.replay.applied(entry, outcome)
    for (const [machine, checksums] of this.#checksums) {
      const { running } = machine
      if (running?.index !== entry.index) continue
      this.#agreement.add(machine.answers, entry.index, combined(running))
      checksums.changed(sessions.timeMs, driver.state.now)
    }
  }

  /** Returns true once after an entry at which all servers take a snapshot, to compare it. */
  claimSnapshot(): boolean {
    const wantsSnapshot = this.#wantsSnapshot
    this.#wantsSnapshot = false
    return wantsSnapshot
  }

  snapshotBegins(): void {
    for (const checksums of this.#checksums.values()) checksums.snapshotBegins()
  }

  /** Must be called before a restore. Returns a function for the main state machine's chunks. */
  restoring(): ((chunk: Uint8Array) => void) | undefined {
    return this.#machines.find(({ name }) => name === '')?.snapshots?.restoring()
  }

  restored(index: LogIndex, origin: ServerId, bytes: number): void {
    this.answers.end('a snapshot has replaced the state')
    this.#agreement.restored(origin)
    this.replay.restored(index)
    for (const machine of this.#machines) {
      const { snapshots, running } = machine
      snapshots?.restored(machine.name === '' ? bytes : 0)
      if (running !== null) this.#agreement.add(machine.answers, running.index, combined(running))
      this.#checksums.get(machine)?.restored()
    }
  }

  received(report: MarksReport, from: ServerId): void {
    const { isStopped, isSuspended } = this.#parts.driver
    if (!isStopped && !isSuspended) this.#agreement.received(report, from)
  }

  /** Must be called for each message of Raft. Heartbeats thus drive retries and checksums. */
  heard(): void {
    this.#agreement.tick()
    this.answers.tick()
    for (const checksums of this.#checksums.values()) checksums.advance()
  }

  /** Must be called every second, where the server has a timer for that. */
  tick(): void {
    if (this.#parts.driver.isStopped) return
    this.replay.tick()
    this.heard()
    for (const checksums of this.#checksums.values()) checksums.tick()
    if (this.claimSnapshot()) this.#parts.driver.takeSnapshot()
  }

  #makeAgreement(): Agreement {
    const { driver, clock, transport, snapshots } = this.#parts
    return new Agreement({
      state: driver.state,
      now: () => clock.now(),
      soon: (callback) => driver.soon(callback),
      send: (to, report) => transport.send(to, encodeDigestReport(report)),
      isHeld: () => this.replay.isUnchecked || driver.isSuspended,
      changed: () => {
        this.answers.update()
        this.replay.agreementChanged()
      },
      awaited: () => {
        this.replay.joinIfAwaited()
        for (const checksums of this.#checksums.values()) checksums.joinIfAwaited()
      },
      differs: (subject, index, other) => this.#warnOfDifference(subject, index, other),
      outvoted: ({ name }, index, other) => {
        if (snapshots?.options?.acceptChangedReplay === true) return
        driver.fail(outvotedError(driver.state.id, name, index, other))
      },
    })
  }

  #makeRecorder(): ReplayRecorder {
    const { driver, runner, sessions, events, clock, isChanging, snapshots } = this.#parts
    const { replayStorage = { stored: noBytes, store() {} }, digestEveryEntries } = this.#parts
    return new ReplayRecorder({
      state: driver.state,
      machine: sessions,
      storage: replayStorage,
      agreement: this.#agreement,
      everyEntries: digestEveryEntries ?? undefined,
      digests: (before) => replayDigests(this.#machines, before),
      now: () => clock.now(),
      // A program may not support two snapshots at once.
      isReadable: () => !(driver.isStopped || isChanging() || driver.snapshots?.isTaking),
      warn: (text) => events?.warned?.('REPLAY_CHANGED', text),
      check: new ReplayCheck(runner, snapshots?.options?.acceptChangedReplay),
    })
  }

  #makeChecksums(machine: ComparedMachine): StateChecksums {
    const { driver, clock, catchUp, isChanging } = this.#parts
    const { state } = driver
    return new StateChecksums({
      machine,
      agreement: this.#agreement,
      now: () => clock.now(),
      isUseful: () =>
        catchUp.copy === 'current' && serversOf(state.configuration).length > 1 && !isChanging(),
      snapshotBytes: () => state.snapshot?.size ?? 0,
      takeSnapshot: () => {
        this.#wantsSnapshot = true
      },
    })
  }

  #warnOfDifference({ name, kind }: Subject, index: LogIndex, other: ServerId): void {
    if (kind === 'record' || this.#warned.has(`${name} ${other}`)) return
    this.#warned.add(`${name} ${other}`)
    const { driver, events } = this.#parts
    const doubt = kind === 'snapshot' ? ', or equal states give different snapshots' : ''
    events?.statesDiffer?.(
      `the states${name && ` of ${name}`} on ${driver.state.id} and ${other} differ after entry ` +
        `${index}: the members run different rules, or the program ${nondeterminism}${doubt}`,
    )
  }

  #warnOfRestore(): void {
    this.#parts.events?.statesDiffer?.(
      `the state of ${this.#parts.driver.state.id} gives another snapshot than the one it was ` +
        'restored from: restore() loses or changes data. This is harmless only if equal states ' +
        'give different snapshots, or if a program with another format wrote that one',
    )
  }
}

/** An answer depends on earlier results too, because a repeated command gets a stored one. */
function combined({ changes, results }: RunningDigest): number {
  return (Math.imul(changes, 0x9e3779b1) + results) >>> 0
}

/** It is no `DivergenceError`, whose repair would discard the files of a database. */
function outvotedError(id: ServerId, machine: string, index: LogIndex, other: ServerId): Error {
  return new KontikiError(
    'DIVERGED',
    'unknown',
    `server ${id} has stopped, because its state${machine && ` of ${machine}`} or its results ` +
      `after entry ${index} differ from those of the majority: the members run different rules, ` +
      `or the program ${nondeterminism}; the data is kept, so start this member with the ` +
      `program that ${other} runs, and leave the majority as it is; if this error recurs, see ` +
      'docs/operations/troubleshooting.md#members-have-different-data',
  )
}
