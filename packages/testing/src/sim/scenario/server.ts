/**
 * A server of a scenario: the real driver and core on a clock, disk and network that commands
 * control. This object survives the server's crashes.
 */
import { assert, unreachable } from 'kontiki/internal/base/assert.js'
import { concatBytes, utf8Encode } from 'kontiki/internal/base/bytes.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Clock, Recovered } from 'kontiki/internal/consensus/ports/index.js'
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
} from 'kontiki/internal/consensus/raft/index.js'
import {
  RaftDriver,
  type SnapshotParts,
  snapshotOptions,
} from 'kontiki/internal/consensus/replica/index.js'
import { encodeMessage } from 'kontiki/internal/consensus/wire/index.js'
import { asCourseMessage } from '../network/wire-format.ts'
import { type ExpectedField, membershipOf, type RequestedChange, type Sight } from './commands.ts'
import { DiskFailure, ManualDisk } from './disk.ts'
import type { LogOutline, ManualServer, Tasks } from './manual-cluster.ts'
import { impossible } from './scenario.ts'
import {
  describeDurable,
  describeEntries,
  describeText,
  formatLastEntry,
  linesOf,
  type ScenarioObserver,
  type Transcript,
} from './transcript.ts'

/** Snapshot options that never trigger a snapshot by themselves; scenarios request them. */
const manualSnapshotOptions = snapshotOptions({
  logBytesMin: Number.MAX_SAFE_INTEGER,
  logBytesMax: Number.MAX_SAFE_INTEGER,
  logEntriesMax: Number.MAX_SAFE_INTEGER,
})

/** The environment of a server. */
interface ServerEnvironment {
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
  #onDisconnected: (from: ServerId) => void = () => {}
  readonly #proposals: string[] = []
  readonly #readNames: string[] = []
  #nextChangeId = 0
  #nextTransferId = 0
  /** The state machine: each command as a line, so that scenarios control the size of snapshots. */
  #lines: Uint8Array[] = []
  /** The CRC-32 of all lines. The checkers compare the digests of the servers. */
  #digest = 0
  /** Entries applied since the last {@link reportApplied}. */
  readonly #unreportedEntries: Entry[] = []
  /** The snapshot that the state machine has loaded since then. */
  #unreportedSnapshot: Snapshot | null = null
  #reported = { snapshotIndex: 0, baseIndex: 0 }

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
    this.#setLines([])
    this.#driver = this.#createDriver(raft)
    this.#observer.restarted(this.id, this.disk.recover())
    this.#driver.start()
    // The stored snapshot is not reported.
    this.#unreportedSnapshot = null
    this.#reported = compactionOf(this.#driver.state)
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

  /** Reports that the connection from this server has closed. */
  disconnect(from: ServerId): void {
    if (this.isDown) throw impossible(`${this.id} is down`)
    if (from === this.id) throw impossible(`${this.id} has no connection to itself`)
    this.#onDisconnected(from)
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
    const [restored, applied] = [this.#unreportedSnapshot, this.#unreportedEntries.splice(0)]
    this.#unreportedSnapshot = null
    if (restored !== null) this.#writeLine(`restores the state after ${formatLastEntry(restored)}`)
    if (applied.length > 0) this.#writeLine(`commits ${describeEntries(applied)}`)
    if (this.state === null) return
    const { snapshot, log } = this.state
    const before = this.#reported
    this.#reported = compactionOf(this.state)
    if (restored !== null) return
    if (snapshot !== null && snapshot.lastIndex > before.snapshotIndex) {
      const last = formatLastEntry(snapshot)
      this.#writeLine(`has taken a snapshot through ${last}, of ${snapshot.size} bytes`)
    }
    if (log.baseIndex > before.baseIndex) this.#writeLine(`drops its log through ${log.baseIndex}`)
  }

  #createDriver(raft: DelayTrackingRaft): RaftDriver {
    const { transcript, send } = this.#environment
    const waited = new WeakSet<Uint8Array>()
    return new RaftDriver({
      raft,
      clock: this.clock,
      storage: this.disk,
      transport: {
        send: (to, bytes) => send(to, bytes, waited.has(bytes)),
        onDisconnected: (listener) => {
          this.#onDisconnected = listener
        },
      },
      encode: (message) => {
        this.#observer.sent(message)
        const bytes = encodeMessage(this.isForeign ? asCourseMessage(message) : message)
        if (raft.delayedMessages.has(message)) waited.add(bytes)
        return bytes
      },
      apply: (entry) => {
        if (entry.kind === 'command') {
          const line = concatBytes([entry.command, utf8Encode('\n')])
          this.#lines.push(line)
          this.#digest = crc32(line, this.#digest)
        }
        this.#observer.applied(this.id, entry, this.#digest)
        this.#unreportedEntries.push(entry)
      },
      snapshots: this.isForeign ? null : this.#snapshotParts(),
      answer: (answer) => {
        if (answer.kind === 'accepted' || answer.kind === 'changeAccepted') return
        this.#writeLine(this.#describeAnswer(answer))
      },
      notice: (notice) => this.#reportNotice(notice),
      fatal: (error) => {
        transcript.say(this.id, `stops: ${error.message}`)
        if (!(error instanceof DiskFailure)) this.#environment.broken(error)
      },
    })
  }

  #snapshotParts(): SnapshotParts {
    const restore = (pieces: Iterable<Uint8Array>, snapshot: Snapshot): void => {
      this.#setLines(Array.from(pieces, (piece) => piece.slice()))
      this.#observer.restored(this.id, snapshot, this.#digest)
      this.#unreportedSnapshot = snapshot
    }
    const source = { take: () => [...this.#lines], restore }
    return { source, store: this.disk.snapshots, options: manualSnapshotOptions }
  }

  #setLines(lines: Uint8Array[]): void {
    this.#lines = lines
    this.#digest = crc32(concatBytes(lines), 0)
  }

  #describeAnswer(answer: Exclude<Answer, { kind: 'accepted' | 'changeAccepted' }>): string {
    switch (answer.kind) {
      case 'changeRefused':
        return `refuses the change: ${[answer.refusal, ...answer.servers].join(' ')}`
      case 'transferred':
        return `has transferred the leadership to ${answer.leaderId}`
      case 'transferRefused':
        return `refuses the transfer: ${answer.refusal}`
      case 'readGranted':
        assert(answer.readId in this.#readNames, 'what may be read was asked for')
        return `can answer read "${this.#readNames[answer.readId]}" at ${answer.index}`
    }
    const what =
      answer.kind === 'readRefused'
        ? `refuses read "${this.#readNames[answer.readId]}"`
        : `refuses ${describeText(this.#proposals[answer.proposalId] as string)}`
    const leader = answer.leaderId === null ? 'leader unknown' : `${answer.leaderId} leads`
    return `${what}: ${answer.refusal}, ${leader}`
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

function compactionOf({ snapshot, log }: RaftState): { snapshotIndex: number; baseIndex: number } {
  return { snapshotIndex: snapshot?.lastIndex ?? 0, baseIndex: log.baseIndex }
}

/** The part of a server's state that must be on its disk after the next save. */
export function stateToPersist({ currentTerm, votedFor, log, snapshot }: RaftState): Recovered {
  const entries = log.slice((snapshot?.lastIndex ?? 0) + 1, log.lastIndex + 1)
  return { currentTerm, votedFor, entries, snapshot }
}

/** Raft's core, extended to remember which messages had to wait for the disk. */
class DelayTrackingRaft extends Raft {
  readonly delayedMessages = new WeakSet<Message>()

  override takeEffects(): Effects {
    const effects = super.takeEffects()
    for (const message of effects.save?.thenSend ?? []) this.delayedMessages.add(message)
    return effects
  }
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
