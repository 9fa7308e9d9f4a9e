/**
 * Executes each client's command exactly once (§6.3), by adding sessions to a state machine. Every
 * log entry passes through here. All decisions depend only on the entries, so every server
 * recognizes the same repeats and expires the same sessions at the same entry.
 */
import { assert, unreachable } from '../../base/assert.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { noBytes, utf8Decode, utf8Encode } from '../../base/bytes.ts'
import { type Checksum, crc32 } from '../../base/crc32.ts'
import { undoneMark } from '../../base/failure-marks.ts'
import { checkNames, OptionError } from '../../base/options.ts'
import { finish, type Steps } from '../../base/steps.ts'
import type { Entry, LogIndex, Milliseconds, ServerId } from '../raft/index.ts'
import type { Done } from './disk-port.ts'
import type { Activation } from './features.ts'
import { SessionPreview } from './look-ahead.ts'
import { type ProgramMachine, type Runnable, type Runner, runnerOf } from './runner.ts'
import {
  type ClientId,
  decodeSessionCommand,
  readSessions,
  SectionReader,
  type SessionCommand,
  SnapshotError,
  sessionChunks,
  writeSection,
} from './session-encoding.ts'
import { failureLengthMax, type Session, SessionTable } from './session-table.ts'
import {
  type ByteMachine,
  CommandFailure,
  CommandRefused,
  isLocalFailure,
  type Outcome,
  type Response,
  type WaitingQuery,
  writeOutcome,
} from './state-machine.ts'

const emptyOutcome: Outcome = { kind: 'nothing' }
const keptAlive: Outcome = { kind: 'keptAlive' }
const closedOutcome: Outcome = { kind: 'closed' }
const unknownSession: Outcome = { kind: 'sessionExpired', why: 'unknown' }
const discardedResponse: Outcome = { kind: 'sessionExpired', why: 'discarded' }

/** Up to this many bytes, the CRC-32 in JavaScript is faster than a call of Node's native one. */
const builtInCrcBytesMax = 64

type Request = SessionCommand & { kind: 'request' }

/** Receives an exception of the state machine, before the outcome of the entry is available. */
type ExceptionListener = (error: unknown, index: LogIndex) => void

export class SessionMachine {
  /** Starts a query on an on-disk state machine; false for other queries. Undefined without one. */
  readonly queryLater: ((query: Uint8Array, done: Done<Uint8Array>) => boolean) | undefined
  readonly #machine: Runner
  /** The state machines that can have a running digest. */
  readonly #definedMachines: readonly ProgramMachine[]
  readonly #onException: ExceptionListener
  /** Buffer for the input of the digest. */
  readonly #digestInput = new ByteWriter()
  readonly #digestOf: (memory: Uint8Array, length: number) => number
  #sessions = new SessionTable()
  #rules: SessionRules = defaultSessionRules
  #timeMs: Milliseconds = 0
  #digest = 0
  /** The remaining steps of a partly applied command; null if there is none. */
  #remainingSteps: Steps<Uint8Array> | null = null
  /** The remaining steps of a partly applied activation; null if there is none. */
  #activationSteps: Steps<void> | null = null
  /** The session and the sequence number of the partly applied command, if it has a session. */
  #pendingRequest: { readonly session: Session; readonly sequenceNum: number } | null = null

  /** `checksum` computes the CRC-32 of long inputs, for which Node's native function is faster. */
  constructor(given: Runnable, checksum: Checksum = crc32, threw: ExceptionListener = () => {}) {
    const machine = runnerOf(given)
    this.#machine = machine
    this.#definedMachines = machine
      .programMachines()
      .flatMap(([, one]) => (one.runningDigest ? [one] : []))
    this.queryLater = machine.diskRunners().size > 0 ? this.#queryLater.bind(this) : undefined
    this.#onException = threw
    this.#digestOf = (memory, length) => {
      return length <= builtInCrcBytesMax
        ? crc32(memory, this.#digest, length)
        : checksum(memory.subarray(0, length), this.#digest)
    }
  }

  /** The cluster's time; see {@link ApplyContext}. */
  get timeMs(): Milliseconds {
    return this.#timeMs
  }

  /** Number of open sessions. */
  get sessionCount(): number {
    return this.#sessions.size
  }

  /** The session limits from the last `register` entry; the defaults before the first one. */
  get rules(): SessionRules {
    return this.#rules
  }

  /**
   * Digest of the indexes and outcomes of all applied entries. If it differs between two servers
   * that have applied the same number of entries, their states differ.
   */
  get digest(): number {
    return this.#digest
  }

  /**
   * Applies one entry. Throws errors that may affect only this server. Then this object cannot be
   * used any more.
   */
  apply(entry: Entry): Outcome {
    for (;;) {
      const outcome = this.applyStep(entry)
      if (outcome !== null) return outcome
    }
  }

  /** Whether an entry is partly applied. */
  get isApplying(): boolean {
    return this.#remainingSteps !== null || this.#activationSteps !== null
  }

  /** Like `apply`, but returns null if the entry needs more steps. Then call it again. */
  applyStep(entry: Entry): Outcome | null {
    const outcome = this.isApplying ? this.#continueEntry(entry) : this.#outcomeOf(entry)
    if (outcome === null) return null
    const result = this.definedResultOf(entry.index, outcome)
    if (result === null) writeOutcome(this.#digestInput.number(entry.index), outcome)
    else this.#digestInput.number(entry.index).number(result)
    this.#digest = this.#digestInput.useAndClear(this.#digestOf)
    return outcome
  }

  /**
   * Returns what the digest covers of the last entry, if its outcome may be that of a state machine
   * with a running digest; otherwise null. The text of a refusal does not count there.
   */
  definedResultOf(index: LogIndex, outcome: Outcome): number | null {
    if (!('index' in outcome)) return null
    for (const machine of this.#definedMachines) {
      const digest = machine.runningDigest?.()
      if (!digest) continue
      // The stored response of a repeated command does not show its state machine.
      if (outcome.index !== index) return outcome.index
      if (digest.index === index) return digest.lastResult
    }
    return null
  }

  /** Answers a query. The state machine's exception is rethrown, and concerns only this client. */
  query(query: Uint8Array): Uint8Array {
    return finish(this.queryInSteps(query, Infinity))
  }

  /** Starts a query in steps. A query for an on-disk state machine must go to `queryLater`. */
  queryInSteps(query: Uint8Array, bytesMax: number): Steps<Uint8Array> {
    const answering = this.#machine.answering(query, bytesMax)
    assert(
      typeof answering !== 'function',
      'a query for an on-disk state machine goes to queryLater',
    )
    return answering
  }

  #queryLater(query: Uint8Array, done: Done<Uint8Array>): boolean {
    const answering = this.#machine.answering(query, Infinity)
    if (typeof answering === 'function') answering(done)
    return typeof answering === 'function'
  }

  /** See {@link ByteMachine.delayQuery}. */
  delayQuery(query: Uint8Array): (() => boolean) | null {
    return this.#machine.delayQuery(query)
  }

  /**
   * Yields the commands that an on-disk state machine may execute as one batch: the one in progress
   * (the first entry), and the following ones that the sessions will certainly accept.
   */
  *certainCommands(entries: readonly Entry[]): Generator<readonly [LogIndex, Uint8Array]> {
    const sessionsAhead = new Map<ClientId, SessionPreview>()
    let latestMs = this.#timeMs
    for (const entry of entries) {
      if (entry.kind === 'command') {
        yield [entry.index, entry.command]
        continue
      }
      const request = entry.kind === 'session' ? decodeSessionCommand(entry.command) : null
      if (request?.kind !== 'request') return
      const session = this.#sessions.get(request.clientId)
      if (session === undefined) return
      const ahead = sessionsAhead.get(request.clientId) ?? new SessionPreview(session)
      sessionsAhead.set(request.clientId, ahead)
      latestMs = Math.max(latestMs, request.timeMs)
      const mayExpire = session.lastActiveMs < latestMs - this.#rules.sessionTimeoutMs
      if (entry !== entries[0] && (mayExpire || this.#earlyOutcome(ahead, request) !== null)) return
      ahead.executed(request.sequenceNum, entry.index)
      yield [entry.index, request.command]
    }
  }

  /** Starts a query that waits for changes. Returns null if the state machine has no watches. */
  openWatch(query: Uint8Array, ready: () => void): WaitingQuery | null {
    return this.#machine.openWatch(query, ready)
  }

  /**
   * Returns the sessions, the cluster's time and the machine's state, as of this call; see {@link
   * StateMachine}. The chunks may be cut and joined before `restore` reads them. `origin` is the
   * server from which the state originates. It is added at the end, and is not part of the state.
   */
  snapshot(origin: ServerId | null = null): Iterable<Uint8Array> {
    assert(!this.isApplying, 'a snapshot is taken between two entries')
    const header = { timeMs: this.#timeMs, digest: this.#digest, rules: this.#rules }
    const parts = [sessionChunks(header, this.#sessions), primeChunks(this.#machine.snapshot())]
    const additional = this.#machine.snapshotAdditional()
    if (origin !== null || additional.length > 0)
      parts.push(origin === null ? [] : [utf8Encode(origin)])
    return writeSections([...parts, ...additional])
  }

  /**
   * Restores a snapshot, and returns its origin if it has one. Throws SnapshotError and the
   * exceptions of the machine. After an exception this object cannot be used any more. `read` gets
   * each of the machine's chunks.
   */
  restore(chunks: Iterable<Uint8Array>, read?: (chunk: Uint8Array) => void): ServerId | null {
    return finish(this.restoreInSteps(chunks, read))
  }

  /** Like `restore`. The last step replaces the state. No entry may be applied before that. */
  *restoreInSteps(
    chunks: Iterable<Uint8Array>,
    read?: (chunk: Uint8Array) => void,
  ): Steps<ServerId | null> {
    const reader = new SectionReader(chunks)
    const [header, sessions] = readSessions(reader.section())
    const machineChunks = reader.section(read)
    yield* this.#machine.restoreInSteps(machineChunks)
    // Drop a partly applied command only after the restore, or queries could see its changes.
    this.#remainingSteps?.return(noBytes)
    this.#remainingSteps = null
    this.#activationSteps?.return()
    this.#activationSteps = null
    this.#pendingRequest = null
    // Read the chunks that the state machine has not read, to detect a truncated snapshot.
    for (const _ of machineChunks);
    const origin = reader.isAtEnd ? null : decodeOrigin([...reader.section()], reader.isAtEnd)
    while (!reader.isAtEnd) {
      const section = reader.section()
      yield* this.#machine.restoreAdditional(section)
      for (const _ of section);
    }
    this.#sessions = sessions
    this.#rules = header.rules
    this.#timeMs = header.timeMs
    this.#digest = header.digest
    return origin
  }

  #continueEntry(entry: Entry): Outcome | null {
    if (this.#activationSteps !== null) return this.#stepActivation(this.#activationSteps)
    const response = this.#execute(entry, noBytes)
    if (response === null) return null
    this.#pendingRequest?.session.keep(this.#pendingRequest.sequenceNum, response)
    this.#pendingRequest = null
    return response
  }

  #outcomeOf(entry: Entry): Outcome | null {
    switch (entry.kind) {
      case 'noop':
      case 'configuration':
        return emptyOutcome
      case 'command':
        return this.#execute(entry, entry.command)
      case 'session':
        return this.#applySessionEntry(entry)
      default:
        return unreachable(entry.kind)
    }
  }

  #applySessionEntry(entry: Entry): Outcome | null {
    const session = decodeSessionCommand(entry.command)
    // A client cannot cause this, but a newer version of this program can. If this server skipped
    // the entry, its state would differ from that of servers that can read it.
    if (session === null) throw new Error("this version cannot read the entry's session command")
    if (session.kind === 'register') this.#rules = session.rules
    this.#advanceTime(session.timeMs)
    switch (session.kind) {
      case 'register':
        this.#sessions.expireDownTo(this.#rules.sessionsMax - 1)
        this.#sessions.open(entry.index, this.#timeMs)
        return { kind: 'registered', clientId: entry.index }
      case 'request':
        return this.#applyRequest(entry, session)
      case 'keepAlive':
        return this.#touchSession(session.clientId) === undefined ? unknownSession : keptAlive
      case 'close':
        this.#sessions.close(session.clientId)
        return closedOutcome
      case 'activate':
        return this.#stepActivation(this.#activate(session.features, entry.index))
      default:
        return unreachable(session)
    }
  }

  *#activate(activation: Activation, index: LogIndex): Steps<void> {
    const { features } = this.#machine
    yield* features?.hooks?.beforeActivation(activation) ?? []
    features?.activate(activation)
    yield* features?.hooks?.afterActivation(index) ?? []
  }

  #stepActivation(steps: Steps<void>): Outcome | null {
    this.#activationSteps = steps.next().done === true ? null : steps
    return this.#activationSteps === null ? emptyOutcome : null
  }

  /**
   * Advances the cluster's time, by a limited amount and never back, and expires sessions. No
   * session expires by timeout in any other way.
   */
  #advanceTime(timeMs: Milliseconds): void {
    const leapMaxMs = timeLeapMaxMs(this.#rules)
    this.#timeMs = Math.max(this.#timeMs, Math.min(timeMs, this.#timeMs + leapMaxMs))
    this.#sessions.expireBefore(this.#timeMs - this.#rules.sessionTimeoutMs)
  }

  /** Marks the session as active and returns it; undefined if it does not exist. */
  #touchSession(clientId: number): Session | undefined {
    const session = this.#sessions.get(clientId)
    if (session !== undefined) this.#sessions.touch(session, this.#timeMs)
    return session
  }

  #applyRequest(entry: Entry, request: Request): Outcome | null {
    const session = this.#touchSession(request.clientId)
    if (session === undefined) return unknownSession
    const { sequenceNum } = request
    const outcome = this.#earlyOutcome(session, request)
    if (outcome !== null) return outcome
    const response = this.#execute(entry, request.command)
    if (response === null) this.#pendingRequest = { session, sequenceNum }
    else session.keep(sequenceNum, response)
    return response
  }

  /** Returns the outcome of a repeated or rejected request; null if it must be executed. */
  #earlyOutcome(session: Session | SessionPreview, request: Request): Outcome | null {
    const { sequenceNum, lowestUnanswered } = request
    if (lowestUnanswered < 1 || lowestUnanswered > sequenceNum) {
      return badRequest('lowestUnanswered is from 1 up to sequenceNum')
    }
    const lowest = Math.max(lowestUnanswered, session.lowestUnanswered)
    if (sequenceNum - lowest > sequenceWindowMax) {
      return badRequest(`sequenceNum is at most ${sequenceWindowMax} above lowestUnanswered`)
    }
    session.discardBelow(lowest)
    if (sequenceNum < lowest) return discardedResponse
    const stored = session.response(sequenceNum)
    if (stored !== null) return stored
    // Always accept the lowest unanswered request, because no stored response can be discarded
    // until it is answered. If later requests had used up the limit, refusing it would block the
    // client forever.
    return sequenceNum === lowest ? null : this.#overloadOutcome(session, request.command)
  }

  #overloadOutcome(session: Session | SessionPreview, command: Uint8Array): Outcome | null {
    const { responsesMax, responsesBytesMax } = this.#rules
    if (session.responseCount >= responsesMax) {
      return { kind: 'overloaded', message: `${session.responseCount} requests are unanswered` }
    }
    // On-disk commands are exempt: their whole batch runs before any result size is known.
    if (session.responsesBytes >= responsesBytesMax && !this.#machine.diskCallOf(command)) {
      return {
        kind: 'overloaded',
        message: `unanswered requests have ${session.responsesBytes} bytes of responses`,
      }
    }
    return null
  }

  /** Begins a command, or continues the one that is partly applied. Null if steps remain. */
  #execute({ index, term }: Entry, command: Uint8Array): Response | null {
    assert(index > 0, 'an executed command is in the log')
    try {
      const context = { index, term, timeMs: this.#timeMs }
      const steps = this.#remainingSteps ?? this.#machine.applyInSteps(command, context)
      this.#remainingSteps = null
      const step = steps.next()
      if (step.done !== true) {
        this.#remainingSteps = steps
        return null
      }
      const response = step.value
      // `instanceof` is avoided, because a test runner may have its own Uint8Array class.
      if (response?.BYTES_PER_ELEMENT !== 1) throw new TypeError('apply returned no bytes')
      return { kind: 'applied', response, index }
    } catch (error) {
      if (error instanceof CommandRefused) return { kind: 'refused', message: error.message, index }
      const failure = error instanceof CommandFailure ? error : null
      if (failure === null && isLocalFailure(error)) throw error
      const cause = failure === null ? error : failure.cause
      this.#onException(cause, index)
      const message = textOf((failure?.isUndone ? undoneMark : '') + textOf(cause))
      return { kind: 'failed', message, index }
    }
  }
}

/**
 * Returns the same chunks, but reads the first one now. Otherwise a generator would start later,
 * and capture the state after later entries.
 */
export function primeChunks(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
  const rest = chunks[Symbol.iterator]()
  let first: IteratorResult<Uint8Array> | null = rest.next()
  const next = (): IteratorResult<Uint8Array> => {
    const result = first ?? rest.next()
    first = null
    if (result.done === true || result.value?.BYTES_PER_ELEMENT === 1) return result
    throw new TypeError('snapshot must return an iterable of chunks, each a Uint8Array')
  }
  const end = (): IteratorResult<Uint8Array> => {
    rest.return?.()
    return { done: true, value: undefined }
  }
  return { [Symbol.iterator]: () => ({ next, return: end }) }
}

function* writeSections(parts: readonly Iterable<Uint8Array>[]): Generator<Uint8Array> {
  for (const part of parts) yield* writeSection(part)
}

function decodeOrigin(frames: readonly Uint8Array[], isLast: boolean): ServerId | null {
  // An empty section means no origin. It is valid only if further sections follow it.
  if (frames.length === 0 && !isLast) return null
  const [frame = noBytes] = frames
  const origin = utf8Decode(frame)
  if (!origin || frames.length !== 1) throw new SnapshotError("the snapshot's origin is damaged")
  return origin
}

/** Returns the message of a state machine's exception, truncated if it is very long. */
export function textOf(error: unknown): string {
  const message = (error as Partial<Error> | null | undefined)?.message ?? error
  const text = typeof message === 'string' ? message : `an exception of type ${typeof error}`
  return text.slice(0, failureLengthMax)
}

function badRequest(message: string): Outcome {
  return { kind: 'badRequest', message }
}

/*
 * The limits of sessions (§6.3). All servers must have the same limits, otherwise they would expire
 * different sessions. Each register entry therefore contains the limits of its leader. From that
 * entry on they apply on every server, whatever its own options are.
 */

export interface SessionRules {
  /** Maximum number of open sessions. A further one expires the least recently active session. */
  readonly sessionsMax: number
  /**
   * A session expires after this time without activity, measured in the cluster's time. It should
   * be longer than any pause that a client must survive. Clients send keep-alives much more often.
   */
  readonly sessionTimeoutMs: Milliseconds
  /**
   * Maximum number of stored responses per session, and so of unanswered requests per client.
   * Further requests are refused as `overloaded` until the client confirms some of the responses.
   */
  readonly responsesMax: number
  /** Maximum bytes of stored responses per session. The last response may exceed this limit. */
  readonly responsesBytesMax: number
}

export const defaultSessionRules: SessionRules = {
  sessionsMax: 50_000,
  sessionTimeoutMs: 15 * 60 * 1000,
  responsesMax: 1024,
  responsesBytesMax: 4 * 1024 * 1024,
}

/** The lowest and highest value of each rule. An entry with other values is invalid. */
const ruleBounds: { readonly [K in keyof SessionRules]: readonly [number, number] } = {
  sessionsMax: [1, 1_000_000],
  sessionTimeoutMs: [100, 366 * 24 * 60 * 60 * 1000],
  responsesMax: [1, 1_000_000],
  responsesBytesMax: [1, 2 ** 40],
}

/** Returns the defaults, overridden by `given`. Throws OptionError if a value is invalid. */
export function sessionRules(given: Partial<SessionRules> = {}): SessionRules {
  checkNames('sessions', given, Object.keys(defaultSessionRules))
  const rules = { ...defaultSessionRules, ...given }
  const wrong = invalidRule(rules)
  if (wrong === null) return rules
  const [least, greatest] = ruleBounds[wrong]
  throw new OptionError(
    wrong,
    `must be a whole number from ${least} to ${greatest}; it is ${rules[wrong]}`,
  )
}

/** Returns the first rule that is out of bounds; null if there is none. */
export function invalidRule(rules: SessionRules): keyof SessionRules | null {
  for (const name of Object.keys(ruleBounds) as (keyof SessionRules)[]) {
    const [least, greatest] = ruleBounds[name]
    const value = rules[name]
    if (!Number.isSafeInteger(value) || value < least || value > greatest) return name
  }
  return null
}

/**
 * Returns how far one entry may advance the cluster's time. So a jump of the leader's clock, as
 * after the migration of a virtual machine, cannot expire sessions that were recently active.
 */
export function timeLeapMaxMs(rules: SessionRules): Milliseconds {
  return Math.ceil(rules.sessionTimeoutMs / 4)
}

/**
 * How far a sequence number may be above the lowest unanswered one. This is far more than
 * `responsesMax` allows, so a client that counts from 1 never reaches it. It is part of the
 * replicated rules, so a change needs a new version of the commands.
 */
export const sequenceWindowMax = 1_000_000
