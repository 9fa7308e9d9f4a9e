/**
 * `openStore`: a member of a replicated store, inside this process. `kontiki serve` runs the same
 * member.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { checkTime } from '../client/index.ts'
import { checkCount, type LogIndex } from '../raft/index.ts'
import { type Codec, jsonCodec } from '../state-machine/index.ts'
import {
  firstQuotaBytes,
  type KeyRange,
  type KeyValue,
  StoreMachine,
  type StoreResult,
  StoreUpkeep,
  wholeWatch,
} from '../store/index.ts'
import { type KontikiServer, openServer } from './open-server.ts'
import { bytesCodecs } from './operations.ts'
import type { ServerSettings } from './options.ts'
import { Store } from './store.ts'
import {
  requestBytesMax as defaultRequestBytesMax,
  StoreConnection,
  StoreError,
} from './store-connection.ts'

export type ByteServer = KontikiServer<Uint8Array, Uint8Array, Uint8Array, Uint8Array>

type ByteServerSettings = ServerSettings<Uint8Array, Uint8Array, Uint8Array, Uint8Array>

/** The settings of a member: those of `openServer`, and how long the history is kept. */
export type StoreMemberSettings = Omit<ByteServerSettings, 'stateMachine' | 'codecs'> & StoreLimits

/** Limits for what a store needs. Use the same on all servers. */
export interface StoreLimits {
  /**
   * How long changes are kept after they were made. A watch can be behind by this time. Default: 5
   * minutes. Infinity: forever, and the size grows with each change.
   */
  readonly historyMs?: number
  /** So many of the last revisions are kept even after `historyMs`. Default: none. */
  readonly historyRevisions?: number
  /**
   * Maximum size of all keys, values and their history, in bytes. Beyond it, changes that need
   * space are rejected with the code `noSpace`. Default: 2 GiB, or a quarter of the memory of the
   * machine or container if that is less.
   */
  readonly quotaBytes?: number
  /** The longest request, in bytes. Default: 1.5 MiB. */
  readonly requestBytesMax?: number
}

/**
 * Returns a quota that fits into the memory. A server needs more than the size of its data: for the
 * log, and for a second copy while it receives a snapshot.
 */
function defaultQuotaBytes(): number {
  // Without a limit for the process, Node.js returns 0 or a number beyond any memory.
  const limit = process.constrainedMemory() || Infinity
  return Math.min(firstQuotaBytes, Math.floor(Math.min(limit, totalmem()) / 4))
}

/** The settings of `openStore`: those of `openServer`, and the codec for values. */
export type StoreSettings<Value = unknown> = StoreMemberSettings & {
  /** Converts values to bytes and back. Default: JSON. */
  readonly values?: Codec<Value>
}

/**
 * Starts a member of a replicated store in this process. Resolves when its server is running, which
 * may be before a leader is elected: operations wait for that.
 *
 * @example
 * ```ts
 * const store = await openStore({ id: 'a', servers, dataDir: 'data/a', bootstrap: true })
 * await store.put('config/theme', 'dark')
 * for await (const change of store.watch({ prefix: 'config/' })) console.log(change)
 * ```
 */
export async function openStore<Value = unknown>(
  settings: StoreSettings<Value>,
): Promise<MemberStore<Value>> {
  const { values = jsonCodec<Value>(), ...others } = settings
  return new MemberStore(await openStoreMember(others), values)
}

/** A member of a replicated store, returned by `openStore`. */
export class MemberStore<Value = unknown> extends Store<Value> {
  /** The server of this member, with its status and its events. */
  readonly server: ByteServer

  /** Use {@link openStore}. */
  constructor(member: StoreMember, values: Codec<Value>) {
    super(member, values)
    this.server = member.server
  }
}

export const defaultHistoryMs: number = 5 * 60 * 1000

/**
 * A snapshot of a store contains its history. So it is taken after more changes than by default:
 * otherwise a busy store would write most of its history again every few seconds.
 */
const logEntriesMax = 500_000

/** Starts a member without the functions of {@link Store}. */
export async function openStoreMember(settings: StoreMemberSettings): Promise<StoreMember> {
  const {
    historyMs = defaultHistoryMs,
    historyRevisions = 0,
    quotaBytes = defaultQuotaBytes(),
    requestBytesMax,
    dataDir,
    ...others
  } = settings
  // Commands of the members themselves must fit as well.
  const requestMax = Math.max(requestBytesMax ?? 0, defaultRequestBytesMax)
  checkTime('historyMs', historyMs)
  if (historyRevisions !== 0) checkCount('historyRevisions', historyRevisions)
  checkCount('quotaBytes', quotaBytes)
  if (dataDir !== undefined) requireStore(dataDir)
  const machine = new StoreMachine()
  const server = await openServer({
    ...others,
    ...(dataDir === undefined ? {} : { dataDir }),
    // The log also stores some bytes about each request.
    raft: { commandBytesMax: requestMax + 1024, ...settings.raft },
    client: { requestBytesMax: requestMax, ...settings.client },
    // Only the leader can renew leases, so queries must reach it.
    service: { ...settings.service, followerReads: false },
    snapshots: { logEntriesMax, ...settings.snapshots },
    stateMachine: machine,
    codecs: bytesCodecs,
  } as ByteServerSettings)
  try {
    // The server has not received any messages yet, so it has no data before there is a mark.
    if (dataDir !== undefined) markStore(dataDir)
  } catch (error) {
    await server.close()
    throw error
  }
  return new StoreMember(server, machine, { historyMs, historyRevisions, quotaBytes })
}

/*
 * A log that is applied to the wrong state machine loses its data. Therefore the directories of the
 * store contain an empty file as a mark.
 */

const markName = 'store'

/** Whether a data directory belongs to a store. */
export function hasStore(dataDir: string): boolean {
  return existsSync(join(dataDir, markName))
}

/** Marks a data directory of a store. */
export function markStore(dataDir: string): void {
  if (!hasStore(dataDir)) writeFileSync(join(dataDir, markName), '', { mode: 0o600 })
}

function requireStore(dataDir: string): void {
  if (hasStore(dataDir) || !existsSync(join(dataDir, 'cluster.json'))) return
  throw new Error(
    `the data directory ${dataDir} has data of another state machine, or of the key-value store ` +
      'of an earlier version; use an empty directory',
  )
}

/** How long this server may be behind the one that has returned a large result. */
const largeResultMs = 5000

/** How often the leader looks for leases and history whose time is over. */
const tickMs = 250

/** A member of a store in this process. */
export class StoreMember extends StoreConnection {
  readonly name: string
  readonly server: ByteServer
  readonly machine: StoreMachine

  constructor(
    server: ByteServer,
    machine: StoreMachine,
    { historyMs, historyRevisions, quotaBytes }: Required<Omit<StoreLimits, 'requestBytesMax'>>,
  ) {
    super(server)
    this.name = server.id
    this.server = server
    this.machine = machine
    const { role, term } = server.status()
    if (role === 'leader') machine.lead(term)
    server.on('role', (event) => machine.lead(event.role === 'leader' ? event.term : null))
    const upkeep = new StoreUpkeep(machine, historyMs, quotaBytes, historyRevisions)
    const ticks = setInterval(() => this.#tick(upkeep), tickMs).unref()
    server.on('closed', () => {
      clearInterval(ticks)
      this.ended(`server ${server.id} was closed`)
    })
  }

  nextRevision(): number {
    // This server may not have applied the change with the highest revision in an answer yet.
    return Math.max(this.machine.watches.revision, this.seenRevision) + 1
  }

  async *changes<Item>(
    keys: KeyRange,
    fromRevision: number | Promise<number>,
    signal: AbortSignal | undefined,
    itemOf: (change: KeyValue) => Item,
  ): AsyncGenerator<Item, void> {
    const ended = this.endOf(signal)
    let resume = (): void => {}
    const wake = (): void => resume()
    const wanted = { ...wholeWatch, keys, fromRevision: await fromRevision }
    const watch = this.machine.watches.open(wanted, wake)
    ended.addEventListener('abort', wake)
    try {
      for (;;) {
        ended.throwIfAborted()
        const message = watch.take()
        if (message === null) {
          await new Promise<void>((resolve) => {
            resume = resolve
          })
        } else if (message.kind === 'searching') {
          await delay(0)
        } else if (message.kind === 'compacted') {
          throw new StoreError('compacted')
        } else {
          for (const { entry } of message.changes) yield itemOf(entry)
        }
      }
    } finally {
      ended.removeEventListener('abort', wake)
      watch.close()
    }
  }

  close(): Promise<void> {
    return this.server.close()
  }

  /** Waits until all sockets are read, so that the puts of different clients share a batch. */
  protected override soon(send: () => void): void {
    setImmediate(send)
  }

  #tick(upkeep: StoreUpkeep): void {
    const commands = upkeep.tick(performance.now(), this.server.status().role === 'leader')
    for (const command of commands) this.propose(command).catch(() => {})
  }

  /** Waits until this server has applied the command too, and returns the result from there. */
  protected override async largeResult(index: LogIndex): Promise<StoreResult> {
    const deadline = performance.now() + largeResultMs
    for (;;) {
      const result = this.machine.largeResult(index)
      if (result !== null) return result
      this.endOf().throwIfAborted()
      if (performance.now() > deadline) return super.largeResult(index)
      await delay(1)
    }
  }
}
