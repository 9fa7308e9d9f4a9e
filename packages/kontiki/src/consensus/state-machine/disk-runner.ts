/**
 * Gives an on-disk state machine (§5.2) the interface of one in memory. Its files store the result
 * of each command together with its effects, and `applyInSteps` only returns stored results. If a
 * result is missing, the next commands are first executed as a batch. After a restart the files
 * have all results since the snapshot, so the sessions are rebuilt without executing them again.
 *
 * A snapshot only records that the files are durable. It contains them for a transfer or a backup.
 *
 * The results are stored because a crash leaves the files ahead of the snapshot by any amount. The
 * sessions must agree with them, or a repeated command would run twice, and they are too large to
 * store with each batch. The files are never ahead of the server's own durable log. The seed of
 * their last command ties them to that log; a cluster id would change with each restore.
 */

import { assert } from '../../base/assert.ts'
import { concatBytes, noBytes } from '../../base/bytes.ts'
import { Slab } from '../../base/slab.ts'
import type { Steps } from '../../base/steps.ts'
import type { LogIndex } from '../raft/index.ts'
import { jsonCodec } from './codecs.ts'
import type { GatedCommand, LogAccess } from './command-gate.ts'
import type {
  DiskCommand,
  DiskHost,
  DiskPort,
  Done,
  Ended,
  StateStream,
  StoredCommands,
} from './disk-port.ts'
import { ActiveFeatures, type Features, type FeatureUse, unusedPrefix } from './features.ts'
import { type PendingQuery, Runner } from './runner.ts'
import { SnapshotError, snapshotPause } from './session-encoding.ts'
import { textOf } from './session-machine.ts'
import {
  type ApplyContext,
  CommandRefused,
  type DiskCall,
  LocalFailure,
  type MachineStats,
} from './state-machine.ts'

/** The feature that marks an on-disk state machine. It also prefixes its other feature names. */
export const diskFeature = 'disk'

const seedBytes = 16

/** A leader appends the timestamp, a double, and the seed to each command. */
const stampBytes = 8 + seedBytes

/** How many bytes of a command's seed are compared, to detect the files of another cluster. */
export const comparedSeedBytes = 6

/** Shared memory for stamped commands, because allocating one buffer per command is slow. */
const stampedCommands = new Slab()
const timestampBytes = new Uint8Array(8)
const timestampView = new DataView(timestampBytes.buffer)

/** Precedes each result and answer, because an empty response means "no feature is active yet". */
const resultPrefix = Uint8Array.of(1)

/** The pause before a batch or a restore is repeated after a full disk. */
export const fullPauseMs = 1000

/** The second chunk of a snapshot, after the active features and before any chunks of the files. */
interface SnapshotHeader {
  readonly format: 1
  /** The last command that the files must contain. */
  readonly index: LogIndex
  readonly hasFiles: boolean
  /** The first bytes of that command's seed, if the files store seeds. */
  readonly seed?: readonly number[]
}

/** The state of a snapshot that is being taken. */
interface SnapshotInProgress {
  stream: StateStream | null
  /** The last read's result: a chunk, the end (a null value) or an error. Null while reading. */
  next: Ended<Uint8Array | null> | null
}

const json = jsonCodec()

export class DiskRunner extends Runner {
  readonly features: ActiveFeatures
  /**
   * The server that runs this state machine. Set before the first entry is applied. A repair
   * replaces it, so a call must report its failure to the host at which it began.
   */
  host!: DiskHost
  readonly logAccess: LogAccess = {
    gate: null,
    log: null,
    markReader: null,
  }
  /** The progress of copying the files to or from a snapshot; null if no copy is in progress. */
  copy: { bytes: number; readonly total: number } | null = null
  /** The size of the results since the last snapshot. */
  resultBytes = 0
  /** Whether the last restore kept the current files, since they were as new as the snapshot's. */
  hasKeptFiles = false
  readonly #established: readonly string[]
  #port!: DiskPort
  /** The index of the last command that the files contain. */
  #storedIndex: LogIndex = 0
  /** The first bytes of the last stored command's seed; null if the files store no seeds. */
  #storedSeed: readonly number[] | null = null
  /** The index of the last command that was applied or restored. */
  #appliedIndex: LogIndex = 0
  /** The results of the commands after `#appliedIndex`, through `#storedIndex`. */
  #results = new Map<LogIndex, Uint8Array>()
  /** The number of pending calls to the files, except queries. */
  #pendingCalls = 0
  /** Whether a call in progress prevents a new batch. */
  #isBlocked = false
  /** When a batch that had no space is repeated; 0 if the last one had space. */
  #retryAt = 0
  /** The error of a failed batch or restore. The waiting step throws it. */
  #failure: LocalFailure | null = null
  #snapshotInProgress: SnapshotInProgress | null = null
  /** The number of resets. Calls that began before the last one have no effect when they end. */
  #resetCount = 0

  constructor(
    version: number,
    features: readonly string[],
    use?: FeatureUse,
    established: readonly string[] = [],
  ) {
    super()
    const named = (own: readonly string[]) => own.map((name) => `${diskFeature}.${name}`)
    this.features = new ActiveFeatures({ version, names: [diskFeature, ...named(features)].sort() })
    this.features.established = () => named(established)
    this.#established = established
    if (use === undefined) return
    const usedBy: FeatureUse['usedBy'] = (request, kind) => named(use.usedBy(request, kind))
    this.features.use = { additions: named(use.additions), usedBy }
  }

  /** Must be called before the server starts. */
  open(port: DiskPort, stored: StoredCommands): void {
    assert(
      this.#appliedIndex === 0 && this.#pendingCalls === 0,
      'files are opened before the first entry',
    )
    this.#port = port
    this.#setStored(stored)
  }

  /** Forgets all state. `open` must be called afterwards, with new files. */
  reset(): void {
    this.endSnapshot()
    this.#resetCount += 1
    this.#setStored({ index: 0, results: [] })
    this.#appliedIndex = 0
    this.#pendingCalls = 0
    this.#isBlocked = false
    this.#failure = null
    this.copy = null
    this.resultBytes = 0
    this.features.restore(null)
  }

  /** Whether a snapshot may begin: no call is pending, and the files are at the applied index. */
  get isSettled(): boolean {
    return this.#pendingCalls === 0 && this.#storedIndex === this.#appliedIndex
  }

  /** Whether a batch waits for disk space. */
  get lacksSpace(): boolean {
    return this.#retryAt > 0
  }

  /** The index of the last command that the files contain. */
  get storedIndex(): LogIndex {
    return this.#storedIndex
  }

  /** Like `DiskState.comparedIndex`, but returns Infinity in place of null. */
  get comparedIndex(): LogIndex {
    return this.#port.comparedIndex?.() ?? Number.POSITIVE_INFINITY
  }

  /** Whether the result of this command may be wrong. See `DiskState.unconfirmedIndex`. */
  mayBeWrongAt(index: LogIndex): boolean {
    return index > (this.#port.unconfirmedIndex?.() ?? index)
  }

  override diskRunners(): ReadonlyMap<string, DiskRunner> {
    return new Map([['', this]])
  }

  override diskCallOf(command: Uint8Array): DiskCall | null {
    const isValid = this.features.active !== null && command.length >= stampBytes
    return isValid ? { runner: this, command } : null
  }

  override gateOf(command: Uint8Array): GatedCommand | null {
    const { gate } = this.logAccess
    return gate && { gate, command }
  }

  stamped(command: Uint8Array): Uint8Array {
    const { dateMs, seed } = this.#port.stamp()
    const bytes = stampedCommands.piece(command.length + stampBytes)
    bytes.set(command)
    timestampView.setFloat64(0, dateMs)
    bytes.set(timestampBytes, command.length)
    bytes.set(seed, command.length + 8)
    return bytes
  }

  *applyInSteps(command: Uint8Array, { index }: ApplyContext): Steps<Uint8Array> {
    if (this.features.active === null) return noBytes
    if (command.length < stampBytes) throw new CommandRefused('the command has no time')
    for (this.#startBatch(index); this.#storedIndex < index; this.#startBatch(index)) {
      if (this.#failure !== null) throw this.#failure
      yield this.host.wait()
    }
    const result = this.#results.get(index)
    if (result === undefined) throw lostFiles(`lack the result of entry ${index}`)
    if (index === this.#storedIndex) this.#checkSeed(command.subarray(-seedBytes))
    this.#results.delete(index)
    this.#appliedIndex = index
    this.resultBytes += result.length
    return concatBytes([resultPrefix, result])
  }

  /** Throws if the files' last command is not among the entries applied up to `index`. */
  checkApplied(index: LogIndex): void {
    if (this.#appliedIndex < this.#storedIndex && this.#storedIndex <= index)
      throw this.#otherClusterError()
  }

  answering(query: Uint8Array): PendingQuery {
    return (done) => {
      if (this.features.active === null) return done({ value: noBytes })
      const { host } = this
      const resets = this.#resetCount
      this.#port.query(query, (ended) => {
        if ('value' in ended) return done({ value: concatBytes([resultPrefix, ended.value]) })
        const isCurrent = resets === this.#resetCount
        if (isCurrent && isDamage(ended.error))
          host.fail(diskMachineFailure('in a query', ended.error))
        done(ended)
      })
    }
  }

  snapshot(): Iterable<Uint8Array> {
    assert(this.isSettled, 'a snapshot is taken between two batches')
    const mark: SnapshotHeader = {
      format: 1,
      index: this.#appliedIndex,
      hasFiles: this.host.wantsFiles,
      ...(this.#storedSeed && { seed: this.#storedSeed }),
    }
    const taking: SnapshotInProgress = { stream: null, next: null }
    this.#snapshotInProgress = taking
    this.resultBytes = 0
    if (mark.hasFiles) this.#openFileSnapshot(taking)
    else this.#sync(taking)
    return this.#chunksOf(taking, [json.encode(this.features.active), json.encode(mark)])
  }

  /** Must be called when the chunks of a snapshot are no longer read. */
  endSnapshot(): void {
    if (this.#snapshotInProgress === null) return
    this.#snapshotInProgress.stream?.close(this.#trackCall(() => {}))
    this.#snapshotInProgress = null
    this.copy = null
  }

  *restoreInSteps(chunks: Iterable<Uint8Array>): Steps<void> {
    const rest = chunks[Symbol.iterator]()
    const active = json.decode(rest.next().value ?? noBytes) as Features | null
    const mark = json.decode(rest.next().value ?? noBytes) as SnapshotHeader | undefined
    if (mark?.format !== 1)
      throw new SnapshotError('the snapshot of an on-disk state machine is not known')
    // Throws in the first step if this program is too old.
    new ActiveFeatures(this.features.known).restore(active)
    if (mark.hasFiles) this.host.foundFiles()
    // Wait until the snapshot is durable, or a crash would leave new files with the old log.
    while (this.#pendingCalls > 0 || !this.host.isRestoredDurable) yield this.host.wait()
    this.hasKeptFiles = mark.hasFiles && this.#storedIndex >= Math.max(1, mark.index)
    if (mark.hasFiles && this.#storedIndex < mark.index) yield* this.#replaceFiles(rest)
    // Clear the failure, because a restore that ran out of space is tried again.
    const failed = this.#failure
    this.#failure = null
    if (failed !== null) throw failed
    if (this.#storedIndex < mark.index) {
      throw lostFiles(
        `end at entry ${this.#storedIndex}, but they were durable through ${mark.index}`,
      )
    }
    if (mark.index === this.#storedIndex) this.#checkSeed(mark.seed ?? [])
    while (rest.next().done !== true) yield
    for (const index of this.#results.keys()) if (index <= mark.index) this.#results.delete(index)
    this.#appliedIndex = mark.index
    this.features.restore(active)
  }

  describe(): MachineStats {
    return { onDisk: true }
  }

  /** Returns the status values of the user's `DiskState`. */
  describeFiles(): MachineStats {
    return this.#port.describe()
  }

  #setStored({ index, results, lastSeed }: StoredCommands): void {
    this.#retryAt = 0
    this.#storedIndex = index
    this.#storedSeed = ArrayBuffer.isView(lastSeed) ? seedPrefixOf(lastSeed) : null
    this.#results = new Map(results)
  }

  /** Throws if the seed of the last stored command differs from its seed in the log. */
  #checkSeed(logged: ArrayLike<number>): void {
    if (this.#storedSeed?.some((byte, at) => byte !== (logged[at] ?? byte)))
      throw this.#otherClusterError()
  }

  #otherClusterError(): LocalFailure {
    return lostFiles(`are those of another cluster: entry ${this.#storedIndex} differs in the log`)
  }

  /** Starts a batch at `index`, unless the files contain that command or a batch cannot start. */
  #startBatch(index: LogIndex): void {
    if (index <= this.#storedIndex || this.#isBlocked || this.#failure !== null) return
    if (this.host.now() < this.#retryAt) return
    const commands = this.host.batchFrom(index, this).map(splitStamp)
    if (commands.length === 0) return
    const { version, names } = this.features.active as Features
    const own = names.filter((name) => name.startsWith(`${diskFeature}.`))
    const features = own.map((name) => name.slice(diskFeature.length + 1))
    // Stored logs have such marks, and the results of their entries can depend on them.
    for (const name of this.#established) {
      if (this.features.unused.includes(`${diskFeature}.${name}`))
        features.push(unusedPrefix + name)
    }
    const done = this.#trackBlockingCall<readonly Uint8Array[]>((ended) => {
      if ('value' in ended) {
        this.#retryAt = 0
        for (const [at, result] of ended.value.entries()) {
          this.#storedIndex = (commands[at] as DiskCommand).index
          this.#results.set(this.#storedIndex, result)
        }
        this.#storedSeed &&= seedPrefixOf((commands[ended.value.length - 1] as DiskCommand).seed)
      } else if (lacksSpace(ended.error)) {
        this.#retryAt = this.host.now() + fullPauseMs
        this.host.lacksSpace()
      } else this.#failure = diskMachineFailure('in a batch', ended.error)
    })
    this.#port.apply({ commands, version, features }, done)
  }

  #sync(taking: SnapshotInProgress): void {
    const { host } = this
    const done = this.#trackCall<void>((ended) => {
      taking.next = 'value' in ended ? { value: null } : ended
      // Stop the server: after a failed sync, a retry can report success for lost data.
      if ('error' in ended && !lacksSpace(ended.error))
        host.fail(diskMachineFailure('to sync', ended.error))
    })
    // Keep the results after the current snapshot, since a restart may still begin from it.
    this.#port.sync(host.snapshotIndex, done)
  }

  #openFileSnapshot(taking: SnapshotInProgress): void {
    const done = this.#trackBlockingCall<StateStream>((ended) => {
      if ('error' in ended) taking.next = ended
      else if (this.#snapshotInProgress !== taking) ended.value.close(this.#trackCall(() => {}))
      else {
        taking.stream = ended.value
        this.copy = { bytes: 0, total: ended.value.bytes }
        this.#readNextChunk(taking)
      }
    })
    this.#port.snapshot(done, this.host.isCopyForMember, this.host.snapshotIndex)
  }

  #readNextChunk(taking: SnapshotInProgress): void {
    taking.next = null
    taking.stream?.next(
      this.#trackCall((ended) => {
        taking.next = ended
      }),
    )
  }

  *#chunksOf(taking: SnapshotInProgress, first: readonly Uint8Array[]): Generator<Uint8Array> {
    yield* first
    for (;;) {
      const { next } = taking
      if (next === null) {
        this.host.wait()
        yield snapshotPause
      } else if ('error' in next) throw next.error
      else if (next.value === null) return
      else {
        if (this.copy !== null) this.copy.bytes += next.value.length
        this.#readNextChunk(taking)
        yield next.value
      }
    }
  }

  *#replaceFiles(chunks: Iterator<Uint8Array>): Steps<void> {
    const copy = { bytes: 0, total: 0 }
    const next = (): IteratorResult<Uint8Array> => {
      if (this.copy !== copy) throw new Error('the restore was given up')
      const chunk = chunks.next()
      copy.bytes += chunk.value?.length ?? 0
      return chunk
    }
    const done = this.#trackBlockingCall<StoredCommands>((ended) => {
      if ('value' in ended) this.#setStored(ended.value)
      else if (this.copy === copy) {
        const failed = diskMachineFailure('to restore a snapshot', ended.error)
        // On a full disk the old files may be deleted, because the durable snapshot replaces them.
        const isInTheWay = lacksSpace(ended.error) && this.#storedIndex > 0
        this.#failure = isInTheWay ? new UnusableFiles('supersededState', failed) : failed
      }
    })
    this.copy = copy
    try {
      this.#port.restore({ [Symbol.iterator]: () => ({ next }) }, done)
      while (this.#pendingCalls > 0) yield this.host.wait()
    } finally {
      this.copy = null
    }
  }

  /** Wraps the callback of a call to the files, and counts the call as pending until it ends. */
  #trackCall<Value>(done: Done<Value>): Done<Value> {
    const resets = this.#resetCount
    this.#pendingCalls += 1
    return (ended) => {
      if (resets !== this.#resetCount) return
      this.#pendingCalls -= 1
      done(ended)
      this.host.wake()
    }
  }

  /** Like `#trackCall`, but also keeps new batches from starting until the call has ended. */
  #trackBlockingCall<Value>(done: Done<Value>): Done<Value> {
    this.#isBlocked = true
    return this.#trackCall((ended) => {
      this.#isBlocked = false
      done(ended)
    })
  }
}

function splitStamp([index, bytes]: readonly [LogIndex, Uint8Array]): DiskCommand {
  const end = bytes.length - stampBytes
  const dateMs = new DataView(bytes.buffer, bytes.byteOffset).getFloat64(end)
  return { command: bytes.subarray(0, end), index, dateMs, seed: bytes.subarray(end + 8) }
}

function seedPrefixOf(seed: Uint8Array): number[] {
  // This runs for each batch, and a loop is several times faster than `Array.from`.
  const part: number[] = []
  const length = Math.min(seed.length, comparedSeedBytes)
  for (let at = 0; at < length; at++) part.push(seed[at] as number)
  return part
}

export function lacksSpace(error: unknown): boolean {
  const { code } = (error ?? {}) as { readonly code?: unknown }
  return code === 'ENOSPC' || code === 'EDQUOT'
}

function diskMachineFailure(when: string, cause: unknown): LocalFailure {
  return new LocalFailure(`the on-disk state machine failed ${when}: ${textOf(cause)}`, { cause })
}

/** Returns the error for files that do not match the log. */
export function lostFiles(problem: string): LocalFailure {
  const remedy =
    'keep this directory; let the server join again with an empty data directory if other ' +
    'members have the data, and restore a backup otherwise'
  const error = new LocalFailure(`the files of the on-disk state machine ${problem}; ${remedy}`)
  return Object.assign(error, { code: 'CORRUPT' })
}

/** Files that must be replaced for a reason other than damage. `DamageKind` explains the kinds. */
export class UnusableFiles extends LocalFailure {
  static override readonly brand: string = 'kontiki.UnusableFiles'
  declare readonly code: string
  readonly kind: 'foreignState' | 'supersededState'

  constructor(kind: UnusableFiles['kind'], { message, cause, code }: LocalFailure) {
    super(message, { cause })
    this.code = code
    this.kind = kind
  }
}

/** Returns the error for files with commands that the log lacks. Files or log may be at fault. */
export function foreignFiles(problem: string): LocalFailure {
  return new UnusableFiles('foreignState', lostFiles(problem))
}

/** Whether an error, or one of its causes, reports damaged files of a state machine. */
export function isDamage(error: unknown): boolean {
  return causesOf(error).some(({ code }) =>
    /^(CORRUPT$|SQLITE_CORRUPT|SQLITE_NOTADB$)/.test(String(code)),
  )
}

/** Whether an error, or one of its causes, reports that the disk has failed an operation. */
export function isIoError(error: unknown): boolean {
  return causesOf(error).some(({ code }) => /^(EIO$|EROFS$|SQLITE_IOERR)/.test(String(code)))
}

/** Number of nested causes to examine. */
const causesMax = 8

/** Returns an error and its causes. */
function causesOf(error: unknown, count = causesMax): Record<string, unknown>[] {
  const one = error as Record<string, unknown> | null | undefined
  return one == null || count === 0 ? [] : [one, ...causesOf(one.cause, count - 1)]
}
