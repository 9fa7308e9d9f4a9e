/** `defineDiskMachine`: a state machine that keeps its state in files of its own (§5.2). */

import { checkNames, OptionError } from '../../base/options.ts'
import {
  bytesCodec,
  type Codec,
  type DiskBatch,
  DiskRunner,
  type FeatureUse,
  type LogAccess,
  type MachineCodecs,
  type MachineStats,
  type StoredCommands,
} from '../../consensus/state-machine/index.ts'
import type { ByteClient } from '../calls/index.ts'
import { type KontikiServer, reportings } from '../runtime/index.ts'
import { senderOf, type Target, type Time } from './define-machine.ts'
import { checkVersion } from './machine-definition.ts'
import type { Reply } from './replies.ts'

/** A value, or a promise of it. */
export type MaybePromise<Value> = Value | Promise<Value>

/** The calls of an on-disk state machine: `propose` and `query`, with bytes. */
export type DiskCalls = ByteClient

/** The definition of an on-disk state machine; see {@link defineDiskMachine}. */
export interface DiskMachineDefinition<Calls = DiskCalls> {
  /** An integer from 1. Increase it with each change of the rules, and use `batch.version`. */
  readonly version: number
  /** Feature names. Each appears in `batch.features` once all members have it. Never remove one. */
  readonly features?: readonly string[]
  /** @internal Selects the `features` that are activated only when a request first uses them. */
  readonly use?: FeatureUse
  /** @internal The `features` of Kontiki's database that the previous release has too. */
  readonly established?: readonly string[]
  /**
   * Opens or creates the state in a directory of its own. Each server calls it at its start, and
   * again with an empty directory after it has closed a damaged state.
   */
  open(directory: string): MaybePromise<DiskState>
  /**
   * Creates the object that `store.machines` has for this state machine. Default: `raw` itself.
   * `member` is passed by `openStore`, and not by `connectStore`. `timeoutMs` is the store's
   * setting of that name. With `thread`, both threads call it, and `member.whenOpen` calls back
   * only in the member's thread.
   */
  calls?(raw: DiskCalls, member?: DiskMember, timeoutMs?: number): Calls
}

/** The store's member, as one of its additional on-disk state machines sees it. */
export interface DiskMember {
  /** The member's server, with its name, status and events. */
  readonly server: Pick<KontikiServer, 'id' | 'status' | 'on'>
  /** Calls back with each result of `open`: at once, after a takeover, and after a repair. */
  whenOpen(use: (state: DiskState) => void): void
}

/** The whole state of an on-disk state machine, at one moment. */
export interface DiskSnapshot {
  /** The state, in chunks of up to about a MiB. Their buffers must not be reused. */
  readonly chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>
  /** The approximate total size of the chunks, for the display of progress. */
  readonly bytes?: number
}

/**
 * The open files of an on-disk state machine. A method that takes longer than a few milliseconds
 * must return a promise, and do its work outside of the event loop.
 *
 * The files are in `machines/NAME` of the data directory, or in `machines/main` with `openServer`.
 * If they lack a write that `sync` has made durable, the server replaces them by the state of the
 * other servers.
 */
export interface DiskState {
  /** Returns the last command that the files contain. Called after `open` and `restore`. */
  stored(): MaybePromise<StoredCommands>
  /**
   * Executes up to 256 commands in order, and returns their results. It may stop early, after at
   * least one. It must store their effects, each result with its index, and the last index
   * atomically, but need not sync them. Batches differ between servers, which must not affect
   * results or state. Keep results small, because each session holds thousands of them in memory.
   *
   * A command that fails has a result too. An exception must leave the state unchanged. If its code
   * is `ENOSPC`, the batch is retried each second. Any other exception stops this server.
   */
  apply(batch: DiskBatch): MaybePromise<readonly Uint8Array[]>
  /**
   * Answers a query. It must see all finished batches, and no part of one. It can overlap with
   * every other call. An exception is reported only to this client.
   */
  query(query: Uint8Array): MaybePromise<Uint8Array>
  /**
   * Makes all finished batches durable, so that the log can be trimmed. New batches can begin
   * meanwhile. The results up to the index `forgetThrough` can be deleted. An exception stops this
   * server, unless its code is `ENOSPC`. After `EIO`, the next start replaces the files by the
   * state of the other servers.
   */
  sync(forgetThrough: number): MaybePromise<void>
  /**
   * Returns the state with its index, exactly as of this call, for another server or a backup. No
   * batch begins until this has resolved, and later batches must not change the chunks. A server
   * that stops reading early calls the iterator's `return`. After an exception, the server warns
   * with `SNAPSHOT_FAILED`, and tries again later. `isForMember` is true if the copy will replace
   * the state of another server. As in `sync`, the results up to the index `forgetThrough` can be
   * deleted.
   */
  snapshot(isForMember?: boolean, forgetThrough?: number): MaybePromise<DiskSnapshot>
  /**
   * Replaces the state by the chunks of a snapshot, atomically and durably. If the iterator throws,
   * keep the old state and rethrow the exception. After an exception with the code `ENOSPC`, the
   * call is repeated. Any other exception stops this server.
   */
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>
  /**
   * Checks the files. Called about once a second, so it must be quick. If it throws an error with
   * the code `CORRUPT`, the server replaces the files by the state of the other servers. That code
   * has the same effect if `open` or another method throws it.
   */
  check?(): void
  /**
   * For state machines whose command results contain checksums of the state. Returns the index at
   * which those checksums had covered the whole state since the last `restore` or `snapshot`; null
   * if they have not yet. Until then, files that were copied from another server do not count as an
   * independent copy when the servers compare their results.
   */
  comparedIndex?(): number | null
  /**
   * Returns the index of a command that may have failed on this server alone; null if there is
   * none. The results of later commands may be wrong, so the server makes their clients retry.
   */
  unconfirmedIndex?(): number | null
  /** Returns values for the status of the server. */
  describe?(): MachineStats
  /** Closes the files, even if a call is in progress. The directory is locked until this ends. */
  close(): MaybePromise<void>
}

/**
 * Defines a state machine whose state is on disk, and can be larger than memory: for `openServer`
 * and `openClient`, or for the `machines` of a store. After a restart it gets only the commands
 * that its files lack.
 *
 * @example
 * ```ts
 * declare function openEngine(directory: string): Promise<import('kontiki').DiskState>
 *
 * const machine = defineDiskMachine({ version: 1, open: openEngine })
 * const server = await openServer({ id, servers, dataDir, bootstrap: true, machine })
 * const result = await server.propose(Buffer.from('a command'))
 * ```
 */
export function defineDiskMachine<Calls = DiskCalls>(
  definition: DiskMachineDefinition<Calls>,
): DiskMachine<Calls> {
  const names = ['version', 'features', 'use', 'established', 'open', 'calls']
  checkNames('defineDiskMachine', definition, names)
  const { version, features = [], open } = definition
  checkVersion(version)
  if (!Array.isArray(features) || !features.every((name) => typeof name === 'string')) {
    throw new OptionError('features', 'must be an array of names')
  }
  if (typeof open !== 'function') throw new OptionError('open', 'must be a function')
  return new DiskMachine(definition)
}

/** The connection of each open state to the log of its server. */
export const logAccesses: WeakMap<DiskState, LogAccess> = new WeakMap()

/** The state machine of one server, whose files are not open yet. */
export class DefinedRunner extends DiskRunner {
  readonly definition: DiskMachineDefinition<unknown>
  /** The open files. Set by `opened` before the server starts. */
  state!: DiskState
  readonly #openListeners: ((state: DiskState) => void)[] = []

  constructor(definition: DiskMachineDefinition<unknown>) {
    super(definition.version, definition.features ?? [], definition.use, definition.established)
    this.definition = definition
  }

  /** Must be called with each result of the definition's `open`. */
  opened(state: DiskState): void {
    this.state = state
    logAccesses.set(state, this.logAccess)
    for (const use of this.#openListeners) use(state)
  }

  /** Calls back with the open state now, and with each state that replaces it later. */
  whenOpen(use: (state: DiskState) => void): void {
    this.#openListeners.push(use)
    use(this.state)
  }
}

const replyCodec: Codec<unknown> = {
  encode: (reply) => bytesCodec.encode(reply as Uint8Array),
  decode: (bytes): Reply =>
    bytes.length > 0 ? { value: bytes.subarray(1) } : { refusal: 'starting' },
}

/** The codecs of servers and clients that have an on-disk state machine. */
export const diskCodecs: MachineCodecs<unknown, unknown, unknown, unknown> = {
  command: bytesCodec,
  query: bytesCodec,
  result: replyCodec,
  answer: replyCodec,
}

/** A state machine that was defined with {@link defineDiskMachine}. */
export class DiskMachine<Calls = DiskCalls> {
  readonly #definition: DiskMachineDefinition<Calls>

  /** Use {@link defineDiskMachine}. */
  constructor(definition: DiskMachineDefinition<Calls>) {
    this.#definition = definition
  }

  /** Creates the state machine of one server. */
  create(): DiskRunner {
    return new DefinedRunner(this.#definition)
  }

  /** Returns `propose` and `query` for bytes. They still work if they replace those of `target`. */
  rawCallsOf(target: Target, time: Time): DiskCalls {
    return {
      propose: senderOf(target, 'propose', time),
      query: senderOf(target, 'query', time),
    } as DiskCalls
  }

  /** Returns the result of the definition's `calls`, or the raw calls if it has none. */
  callsOf(target: Target, time: Time, member?: DiskMember): Calls {
    const raw = this.rawCallsOf(target, time)
    Object.defineProperty(raw, 'ready', { value: time.ready })
    const reporting = reportings.get(target)
    // A database finds the store's telemetry here.
    if (reporting !== undefined) reportings.set(raw, reporting)
    return this.#definition.calls?.(raw, member, time.timeoutMs) ?? (raw as Calls)
  }
}
