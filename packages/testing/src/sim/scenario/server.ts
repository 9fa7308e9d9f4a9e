/**
 * A server of a scenario: the real driver and core on a clock, disk and network that commands
 * control. This object survives the server's crashes.
 */
import { assert, unreachable } from 'kontiki/internal/base/assert.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Clock, Recovered } from 'kontiki/internal/ports'
import {
  type Answer,
  type Configuration,
  describeNotice,
  type Effects,
  type Entry,
  leaderIdOf,
  type Message,
  type Milliseconds,
  type Notice,
  Raft,
  type RaftOptions,
  type RaftState,
  type ReadConsistency,
  type ServerId,
  type Snapshot,
} from 'kontiki/internal/raft'
import { RaftDriver, type SnapshotParts, snapshotOptions } from 'kontiki/internal/replica'
import { encodeMessage } from 'kontiki/internal/wire'
import { asCourseMessage } from '../network/wire-format.ts'
import { type ExpectedField, membershipOf, type RequestedChange, type Sight } from './commands.ts'
import { DiskFailure, ManualDisk } from './disk.ts'
import type { LogOutline, ManualServer, Tasks } from './manual-cluster.ts'
import { impossible } from './scenario.ts'
import {
  describeDurable,
  describeEntries,
  describeText,
  linesOf,
  type ScenarioObserver,
  SnapshotReporter,
  type Transcript,
} from './transcript.ts'

/** Snapshot options that never trigger a snapshot by themselves; scenarios request them. */
const manualSnapshotOptions = snapshotOptions({
  logBytesMin: Number.MAX_SAFE_INTEGER,
  logBytesMax: Number.MAX_SAFE_INTEGER,
  logEntriesMax: Number.MAX_SAFE_INTEGER,
})

/** The environment of a server. */
export interface ServerEnvironment {
  /** The configuration that the server starts with. */
  readonly configuration: Configuration
  readonly options: Partial<RaftOptions>
  readonly tasks: Tasks
  readonly transcript: Transcript
  readonly observer: () => ScenarioObserver
  readonly send: (to: ServerId, bytes: Uint8Array, afterSave: boolean) => void
  /** Called when the server has violated one of its own assertions. */
  readonly broken: (error: Error) => void
  /** Called when a server received a message that no correct server sends. */
  readonly contradicted: (notice: string) => void
}

export class ScenarioServer implements ManualServer {
  readonly id: ServerId
  readonly clock: ManualClock
  readonly disk: ManualDisk
  /** Whether the server imitates another implementation, whose messages lack optional fields. */
  readonly isForeign: boolean
  readonly #environment: ServerEnvironment
  #driver: RaftDriver | null = null
  readonly #proposals: string[] = []
  readonly #readNames: string[] = []
  #nextChangeId = 0
  #nextTransferId = 0
  /** The state machine of the running server. */
  #machine = new ScenarioMachine()
  /** Entries applied since the last {@link reportApplied}. */
  #unreportedEntries: Entry[] = []
  readonly #snapshotReporter = new SnapshotReporter()

  constructor(
    id: ServerId,
    initial: Recovered,
    isForeign: boolean,
    environment: ServerEnvironment,
  ) {
    const { tasks } = environment
    this.id = id
    this.isForeign = isForeign
    this.#environment = environment
    this.clock = new ManualClock(tasks)
    this.disk = new ManualDisk(tasks, initial, {
      saving: (batches) => this.#observer.saving(id, batches),
      saved: () => this.#observer.saved(id),
    })
  }

  get #observer(): ScenarioObserver {
    return this.#environment.observer()
  }

  get state(): RaftState | null {
    return this.isDown ? null : (this.#driver?.state ?? null)
  }

  /** Whether the server has crashed or stopped. */
  get isDown(): boolean {
    return this.#driver === null || this.#driver.isStopped
  }

  get isSuspended(): boolean {
    return this.#driver?.isSuspended === true
  }

  get roleName(): string {
    if (this.isDown) return 'down'
    return this.isSuspended ? 'suspended' : this.running.state.role.kind
  }

  get nextDeadline(): Milliseconds {
    const { role, electionDeadline } = this.running.state
    if (this.isSuspended) throw impossible(`${this.id} is suspended`)
    return role.kind === 'leader' ? role.heartbeatDeadline : electionDeadline
  }

  durable(): Recovered {
    return this.disk.recover()
  }

  field(name: ExpectedField): number | string | null {
    const saved = this.durable()
    switch (name) {
      case 'savedTerm':
        return saved.currentTerm
      case 'savedVote':
        return saved.votedFor
      case 'savedSnapshot':
        return saved.snapshot?.lastIndex ?? null
      case 'term':
        return this.running.state.currentTerm
      case 'vote':
        return this.running.state.votedFor
      case 'commitIndex':
        return this.running.state.commitIndex
      case 'snapshot':
        return this.running.state.snapshot?.lastIndex ?? null
      case 'leaderId':
        return leaderIdOf(this.running.state)
      default:
        return unreachable(name)
    }
  }

  outline(isSaved: boolean): LogOutline {
    if (isSaved) {
      const { entries, snapshot } = this.durable()
      return { terms: entries.map(({ term }) => term), after: snapshot?.lastIndex ?? 0 }
    }
    const { log } = this.running.state
    const entries = log.slice(log.firstIndex, log.lastIndex + 1)
    return { terms: entries.map(({ term }) => term), after: log.baseIndex }
  }

  show(sight: Exclude<Sight, 'messages'>): readonly string[] {
    return linesOf(sight, this)
  }

  describeStart(): string {
    return `restarts with ${describeDurable(this.durable())}`
  }

  /** The running server. Throws if it is down. */
  get running(): RaftDriver {
    if (this.#driver === null || this.isDown) throw impossible(`${this.id} is down`)
    return this.#driver
  }

  /** Starts the server with the data on its disk. `random` is used until the next crash. */
  start(random: Random): void {
    if (!this.isDown) throw impossible(`${this.id} is running already`)
    const { configuration, options } = this.#environment
    // Discard any save that was in progress when the server stopped with an error.
    this.disk.crash(0)
    const raft = new DelayTrackingRaft({
      id: this.id,
      configuration,
      options,
      random,
      now: this.clock.now(),
      recovered: this.disk.recover(),
    })
    this.#machine = new ScenarioMachine()
    this.#driver = this.#createDriver(raft)
    this.#observer.restarted(this.id, this.disk.recover())
    this.#driver.start()
    this.#snapshotReporter.begin(this.#driver.state)
  }

  /** Simulates a loss of power. The first `keeping` batches of the save in progress are durable. */
  crash(keeping: number): void {
    const server = this.#driver
    if (server === null) throw impossible(`${this.id} is down`)
    if (keeping > this.disk.pending) {
      throw impossible(`${this.id} has ${this.disk.pending} saves in progress, not ${keeping}`)
    }
    const known = describeDurable(stateToPersist(server.state))
    server.close()
    this.#driver = null
    this.disk.crash(keeping)
    const kept = describeDurable(this.disk.recover())
    if (kept !== known) this.#writeLine(`crashes; saved: ${kept}`)
  }

  propose(command: string): void {
    this.running.propose(this.#proposals.length, utf8Encode(command))
    this.#proposals.push(command)
  }

  read(name: string, consistency: ReadConsistency): void {
    this.running.read(this.#readNames.length, consistency)
    this.#readNames.push(name)
  }

  transfer(to: ServerId | null): void {
    this.running.transfer(this.#nextTransferId++, to)
  }

  change(wanted: RequestedChange, force: boolean): void {
    const { configuration } = this.running.state
    const { voters, learners } = membershipOf(wanted, configuration)
    const members = [...voters, ...learners]
    const kept = [...configuration.addresses].filter(([id]) => members.includes(id))
    const changeId = this.#nextChangeId++
    this.running.changeMembership({ changeId, voters, learners, addresses: new Map(kept), force })
  }

  resume(): void {
    if (!this.isSuspended) throw impossible(`${this.id} is not suspended`)
    this.running.resume()
  }

  takeSnapshot(): void {
    if (this.isForeign) throw impossible(`${this.id} is foreign, and cannot take snapshots`)
    if (this.running.state.lastApplied <= (this.running.state.snapshot?.lastIndex ?? 0)) {
      throw impossible(`${this.id} has applied nothing since its last snapshot`)
    }
    this.running.takeSnapshot()
  }

  /** Writes one line for all entries applied in a turn, and lines about snapshots. */
  reportApplied(): void {
    const { transcript } = this.#environment
    const restored = this.#snapshotReporter.takeRestored()
    if (restored !== null) transcript.say(this.id, restored)
    const applied = this.#unreportedEntries
    this.#unreportedEntries = []
    if (applied.length > 0) transcript.say(this.id, `commits ${describeEntries(applied)}`)
    const { state } = this
    if (state === null) return
    for (const what of this.#snapshotReporter.takeCompactionLines(state))
      transcript.say(this.id, what)
  }

  #createDriver(raft: DelayTrackingRaft): RaftDriver {
    const { transcript, send } = this.#environment
    const waited = new WeakSet<Uint8Array>()
    return new RaftDriver({
      raft,
      clock: this.clock,
      storage: this.disk,
      transport: { send: (to, bytes) => send(to, bytes, waited.has(bytes)) },
      encode: (message) => {
        this.#observer.sent(message)
        const bytes = encodeMessage(this.isForeign ? asCourseMessage(message) : message)
        if (raft.hasWaited(message)) waited.add(bytes)
        return bytes
      },
      apply: (entry) => {
        this.#machine.apply(entry)
        this.#observer.applied(this.id, entry, this.#machine.digest)
        this.#unreportedEntries.push(entry)
      },
      snapshots: this.isForeign ? null : this.#snapshotParts(),
      answer: (answer) => this.#reportAnswer(answer),
      notice: (notice) => this.#reportNotice(notice),
      fatal: (error) => {
        transcript.say(this.id, `stops: ${error.message}`)
        if (!(error instanceof DiskFailure)) this.#environment.broken(error)
      },
    })
  }

  #snapshotParts(): SnapshotParts {
    const machine = this.#machine
    const restore = (pieces: Iterable<Uint8Array>, snapshot: Snapshot): void => {
      machine.restore(pieces)
      this.#observer.restored(this.id, snapshot, machine.digest)
      this.#snapshotReporter.restored(snapshot)
    }
    const source = { take: () => machine.snapshot(), restore }
    return { source, store: this.disk.snapshots, options: manualSnapshotOptions }
  }

  #reportAnswer(answer: Answer): void {
    if (answer.kind === 'accepted' || answer.kind === 'changeAccepted') return
    if (answer.kind === 'changeRefused') {
      this.#writeLine(`refuses the change: ${[answer.refusal, ...answer.servers].join(' ')}`)
      return
    }
    if (answer.kind === 'transferred') {
      this.#writeLine(`has transferred the leadership to ${answer.leaderId}`)
      return
    }
    if (answer.kind === 'transferRefused') {
      this.#writeLine(`refuses the transfer: ${answer.refusal}`)
      return
    }
    if (answer.kind === 'readGranted') {
      const name = this.#readNames[answer.readId]
      assert(name !== undefined, 'what may be read was asked for')
      this.#writeLine(`can answer read "${name}" at ${answer.index}`)
      return
    }
    const what =
      answer.kind === 'readRefused'
        ? `refuses read "${this.#readNames[answer.readId]}"`
        : `refuses ${describeText(this.#proposals[answer.proposalId] as string)}`
    const leader = answer.leaderId === null ? 'leader unknown' : `${answer.leaderId} leads`
    this.#writeLine(`${what}: ${answer.refusal}, ${leader}`)
  }

  #writeLine(what: string): void {
    this.#environment.transcript.say(this.id, what)
  }

  #reportNotice(notice: Notice): void {
    // A refused vote needs no line: the transcript already shows the response.
    if (notice.kind === 'voteRefused') return
    const what = describeNotice(notice)
    this.#writeLine(what)
    if (notice.kind === 'contradiction') this.#environment.contradicted(`${this.id}: ${what}`)
  }
}

/** The part of a server's state that must be on its disk after the next save. */
export function stateToPersist({ currentTerm, votedFor, log, snapshot }: RaftState): Recovered {
  const entries = log.slice((snapshot?.lastIndex ?? 0) + 1, log.lastIndex + 1)
  return { currentTerm, votedFor, entries, snapshot }
}

/** Raft's core, extended to remember which messages had to wait for the disk. */
class DelayTrackingRaft extends Raft {
  readonly #delayedMessages = new WeakSet<Message>()

  override takeEffects(): Effects {
    const effects = super.takeEffects()
    for (const message of effects.save?.thenSend ?? []) this.#delayedMessages.add(message)
    return effects
  }

  hasWaited(message: Message): boolean {
    return this.#delayedMessages.has(message)
  }
}

// The state machine of a scenario's servers. It keeps every command as a line, so that a scenario
// controls the size of snapshots. The checkers compare the digests of the servers.

const newline = 0x0a

class ScenarioMachine {
  #lines: Uint8Array[] = []
  #digest = 0

  /** The CRC-32 of all lines. */
  get digest(): number {
    return this.#digest
  }

  apply(entry: Entry): void {
    if (entry.kind === 'command') this.#appendLine(withNewline(entry.command))
  }

  /** Returns the current state; entries applied later do not change it. */
  snapshot(): Iterable<Uint8Array> {
    return [...this.#lines]
  }

  restore(pieces: Iterable<Uint8Array>): void {
    this.#lines = []
    this.#digest = 0
    for (const piece of pieces) this.#appendLine(piece.slice())
  }

  #appendLine(bytes: Uint8Array): void {
    this.#lines.push(bytes)
    this.#digest = crc32(bytes, this.#digest)
  }
}

function withNewline(command: Uint8Array): Uint8Array {
  const line = new Uint8Array(command.length + 1)
  line.set(command)
  line[command.length] = newline
  return line
}

/** A server's clock, which moves only by commands. */
export class ManualClock implements Clock {
  readonly #tasks: Tasks
  #now: Milliseconds = 0
  #alarm: { readonly deadline: Milliseconds; readonly wake: () => void } | null = null

  constructor(tasks: Tasks) {
    this.#tasks = tasks
  }

  now(): Milliseconds {
    return this.#now
  }

  wakeAt(deadline: Milliseconds, wake: () => void): void {
    this.#alarm = { deadline, wake }
  }

  soon(callback: () => void): void {
    this.#tasks.add(callback)
  }

  cancel(): void {
    this.#alarm = null
  }

  /** The time of the alarm; null if there is none. */
  get deadline(): Milliseconds | null {
    const deadline = this.#alarm?.deadline ?? Number.POSITIVE_INFINITY
    return Number.isFinite(deadline) ? deadline : null
  }

  /** Moves the clock to `time` without triggering the alarm. */
  moveTo(time: Milliseconds): void {
    assert(time >= this.#now, `time does not go back, from ${this.#now} to ${time}`)
    this.#now = time
  }

  /** Triggers the alarm if it is due. Returns whether it was. */
  ring(): boolean {
    const alarm = this.#alarm
    if (alarm === null || alarm.deadline > this.#now) return false
    this.#alarm = null
    alarm.wake()
    return true
  }
}
