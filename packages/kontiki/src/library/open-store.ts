/**
 * `openStore`: a member of a replicated store, inside this process. `kontiki serve` runs the same
 * member.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { bytesEqual } from '../base/bytes.ts'
import { checkTime, KontikiError } from '../client/index.ts'
import { checkCount, type LogIndex } from '../raft/index.ts'
import { type Codec, jsonCodec } from '../state-machine/index.ts'
import {
  type AccessControl,
  clusterMember,
  encodeStoreResult,
  firstQuotaBytes,
  hasPrincipal,
  type KeyRange,
  type KeyValue,
  type Principal,
  PrincipalPrefix,
  StoreMachine,
  type StoreResult,
  StoreUpkeep,
  wholeWatch,
} from '../store/index.ts'
import { type KontikiServer, openGuardedServer } from './open-server.ts'
import { type ByteClient, bytesCodecs } from './operations.ts'
import type { ServerSettings } from './options.ts'
import { Store } from './store.ts'
import {
  requestBytesMax as defaultRequestBytesMax,
  StoreConnection,
  StoreError,
} from './store-connection.ts'
import { StoreGuard } from './store-guard.ts'
import { checkTelemetry, reportServer, reportStore } from './telemetry.ts'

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
  const { values = jsonCodec<Value>(), telemetry, ...others } = settings
  checkTelemetry(telemetry)
  const member = await openStoreMember(others)
  reportServer(member.server, telemetry)
  reportStore(member, telemetry)
  return new MemberStore(member, values)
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
  const guard = new StoreGuard(machine.access)
  const serverSettings = {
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
  } as ByteServerSettings
  const server = await openGuardedServer(serverSettings, guard)
  try {
    // The server has not received any messages yet, so it has no data before there is a mark.
    if (dataDir !== undefined) markStore(dataDir)
  } catch (error) {
    await server.close()
    throw error
  }
  return new StoreMember(server, machine, guard, { historyMs, historyRevisions, quotaBytes })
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

/** How long a login waits for the newest users. It must also work without a majority. */
const refreshMs = 250

/** A member of a store in this process. Its own requests are always allowed. */
export class StoreMember extends StoreConnection {
  readonly name: string
  readonly server: ByteServer
  readonly machine: StoreMachine
  readonly guard: StoreGuard
  /** Commands for clients (see `actingFor`) that the cluster has not answered. A batch is one. */
  failedProposals = 0
  #refreshed: Promise<void> | null = null

  constructor(
    server: ByteServer,
    machine: StoreMachine,
    guard: StoreGuard,
    { historyMs, historyRevisions, quotaBytes }: Required<Omit<StoreLimits, 'requestBytesMax'>>,
  ) {
    super(asMember(server, machine.access))
    this.guard = guard
    guard.refresh = () => {
      this.#refreshed ??= this.#refreshUsers().finally(() => {
        this.#refreshed = null
      })
      return this.#refreshed
    }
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

  /** Returns a connection for the requests of a client. Its `changes` are not checked. */
  actingFor(principal: Principal): StoreConnection {
    return new Delegate(this, new PrincipalPrefix(principal))
  }

  /** Resolves with true when a change of the users is applied here, or with false after a time. */
  async hasUsersOf(accessRevision: number, timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs
    while (this.machine.access.revision < accessRevision) {
      if (performance.now() > deadline || this.endOf().aborted) return false
      await delay(1)
    }
    return true
  }

  async #refreshUsers(): Promise<void> {
    if (this.server.status().leaderId === null) return
    const stats = await this.ask({ kind: 'stats' }, { timeoutMs: refreshMs }).catch(() => null)
    if (stats?.kind === 'stats') await this.hasUsersOf(stats.accessRevision ?? 0, refreshMs)
  }

  override answered(revision: number, nextRevision: number): void {
    super.answered(revision, nextRevision)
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
  override soon(send: () => void): void {
    setImmediate(send)
  }

  #tick(upkeep: StoreUpkeep): void {
    const commands = upkeep.tick(performance.now(), this.server.status().role === 'leader')
    for (const command of commands) this.propose(command).catch(() => {})
  }

  /** Waits until this server has applied the command too, and returns the result from there. */
  override async largeResult(index: LogIndex): Promise<StoreResult> {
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

/* The senders of the requests that a member makes. */

const memberPrefix = new PrincipalPrefix(clusterMember)

const needsSender = encodeStoreResult({ kind: 'error', code: 'userEmpty' })

/**
 * Names the member as the sender if there is access control. A server that is behind learns that
 * from a refusal, and repeats the request.
 */
function asMember(server: ByteServer, access: AccessControl): ByteClient {
  type Send = (request: Uint8Array) => Promise<Uint8Array>
  const named = (request: Uint8Array, send: Send): Promise<Uint8Array> => {
    return send(memberPrefix.before(request)).then((result) => {
      if (!hasPrincipal(result) || memberPrefix.begins(result)) return result
      throw new KontikiError('SESSION_EXPIRED', 'unknown', 'a user has used the session')
    })
  }
  const sent = (request: Uint8Array, send: Send): Promise<Uint8Array> => {
    if (access.isEnabled) return named(request, send)
    return send(request).then((result) => {
      return bytesEqual(result, needsSender) ? named(request, send) : result
    })
  }
  return {
    propose: (command, settings) => sent(command, (bytes) => server.propose(bytes, settings)),
    query: (query, settings) => sent(query, (bytes) => server.query(bytes, settings)),
  }
}

/** Sends requests through a member, with the permissions of one of its clients. */
class Delegate extends StoreConnection {
  readonly name: string
  readonly changes: StoreConnection['changes']
  readonly #member: StoreMember

  constructor(member: StoreMember, sender: PrincipalPrefix) {
    const { server } = member
    const failed = (error: unknown): never => {
      member.failedProposals += 1
      throw error
    }
    super({
      propose: (bytes, settings) => server.propose(sender.before(bytes), settings).catch(failed),
      query: (query, settings) => server.query(sender.before(query), settings),
    })
    this.name = member.name
    this.operationsMax = member.operationsMax
    this.changes = member.changes.bind(member)
    this.#member = member
  }

  nextRevision(): number {
    return this.#member.nextRevision()
  }

  /** The member stays open. */
  async close(): Promise<void> {}

  protected override answered(revision: number, nextRevision: number): void {
    this.#member.answered(revision, nextRevision)
  }

  protected override soon(send: () => void): void {
    this.#member.soon(send)
  }

  protected override largeResult(index: LogIndex): Promise<StoreResult> {
    return this.#member.largeResult(index)
  }
}
