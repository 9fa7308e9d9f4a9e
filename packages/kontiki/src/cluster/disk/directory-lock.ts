/**
 * Locks a data directory for one process. The holder listens on a socket in the directory. However
 * the holder ends, its socket stops answering, so no stale lock has to be removed by hand. A socket
 * answers only on its own host. Other hosts use the record beside it (lock-record.ts).
 *
 * Two processes can never hold the lock together. Each first publishes its own socket and record,
 * and only then looks for others. Of two processes, the one that looks later sees the other. Both
 * may give up and try again, but they never both continue.
 */
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import type { Server, Socket } from 'node:net'
import { basename, dirname, join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { lockedBy, lockedByOtherUser, lockedElsewhere, lockedHere } from './directory-errors.ts'
import { LockRecord, type LockTimes, lockTimes, mountOfHolder, suffixes } from './lock-record.ts'
import { type Accept, listenIn, listenOnAbstractSocket, probe } from './lock-socket.ts'
import { type Mount, mayHaveFullBacklog, mountOf, sharesSockets, withNamespace } from './system.ts'
import { fenceRevoked, observeHolder, removeLock, revoke, type WaitOptions } from './takeover.ts'

interface DirectoryLockOptions {
  /** Where the lock's socket is. Default: in the directory, if the file system supports sockets. */
  readonly socket?: 'directory' | 'abstract'
  /** Passes the socket's connections to `answerWith`, provided that other users cannot connect. */
  readonly isShared?: boolean
  /** Aborts the wait for a holder on another host. */
  readonly signal?: AbortSignal | undefined
  /** Called with a message when the wait for a holder on another host begins. */
  readonly onWait?: (text: string) => void
  readonly times?: LockTimes
}

/** The attempts to take the lock. Two processes that try at the same moment both have to retry. */
const attemptsMax = 4
const retryAfterMsMax = 60

/** The errors of a socket without a listener. macOS reports ENOTSOCK if it is a plain file. */
const noListenerCodes: readonly string[] = ['ECONNREFUSED', 'ENOENT', 'ENOTSOCK']

/** The socket and the record file with which this process holds the lock. */
interface OwnLock {
  /** The path of the socket. An abstract socket has no file there. */
  readonly path: string
  readonly hasFile: boolean
  readonly mount: Mount
  readonly server: Server
  readonly record: LockRecord
  readonly timer: NodeJS.Timeout
}

/** The lock of another process. `unreachable`: its socket cannot show whether the process runs. */
interface OtherLock {
  readonly path: string
  readonly pid: number
  readonly host: string
  readonly state: 'running' | 'dead' | 'denied' | 'unreachable'
}

/**
 * A lock that is held until `release` or the end of the process. It does not keep the process
 * alive.
 */
export class DirectoryLock {
  /** Called by `check`, and by a timer, when the process must stop using the directory. */
  onRevoked: (error: Error) => void = () => {}
  /** The path as the user wrote it, for messages. */
  readonly #shownPath: string
  readonly #directory: string
  readonly #options: DirectoryLockOptions
  readonly #waitOptions: WaitOptions
  readonly #connections = new Set<Socket>()
  #onConnection: Accept = () => {}
  #ownLock: OwnLock | null = null
  #state: 'new' | 'held' | 'released' = 'new'
  #renewal: Promise<void> | null = null
  #problem: Error | null = null

  constructor(path: string, options: DirectoryLockOptions) {
    this.#shownPath = path
    this.#directory = resolve(path)
    this.#options = options
    this.#waitOptions = { ...(options.times ?? lockTimes), signal: options.signal }
  }

  /** Takes the lock for the first time. Unlike `renew`, this can revoke a silent holder's lock. */
  async take(): Promise<void> {
    const { path } = await this.#acquire()
    await fenceRevoked(path, () => this.#throwIfRevoked(), this.#waitOptions)
    this.#throwIfRevoked()
    this.#state = 'held'
    lockedHere.add(this.#directory)
  }

  /** Passes the current and all later connections of a shared lock to `answer`. Call it once. */
  answerWith(answer: Accept): void {
    this.#onConnection = answer
    for (const socket of this.#connections) answer(socket)
  }

  /** Returns an error if another host may have taken the directory. Rarely reads the disk. */
  problem(): Error | null {
    this.#problem ??= this.#ownLock?.record.problem() ?? null
    return this.#problem
  }

  check(): void {
    const problem = this.problem()
    if (problem !== null) this.onRevoked(problem)
  }

  /** Whether the lock's files were deleted, so that another process can take the directory. */
  get isLost(): boolean {
    if (this.#state !== 'held') return false
    const own = this.#ownLock
    return own === null || own.record.isDeleted || (own.hasFile && !fs.existsSync(own.path))
  }

  /** Takes a lost lock again. Throws a `DirectoryError` if another process has taken it. */
  renew(): Promise<void> {
    this.#renewal ??= this.#renew().finally(() => {
      this.#renewal = null
    })
    return this.#renewal
  }

  release(): void {
    if (this.#state === 'held') lockedHere.delete(this.#directory)
    this.#state = 'released'
    if (this.#ownLock !== null) fs.rmSync(this.#ownLock.path + suffixes.fenced, { force: true })
    this.#removeOwnLock()
  }

  async #renew(): Promise<void> {
    this.#problem ??= this.#ownLock?.record.read() ?? null
    this.#throwIfRevoked()
    this.#removeOwnLock()
    await this.#acquire()
    if (this.#state === 'released') this.#removeOwnLock()
  }

  #throwIfRevoked(): void {
    if (this.problem() !== null) throw this.#problem
  }

  async #acquire(): Promise<OwnLock> {
    for (let attempt = 1; ; ) {
      const own = await this.#publish()
      const others = await otherLocks(this.#directory, own.mount, own.path)
      for (const { path, state } of others) if (state === 'dead') removeLock(path)
      const other = others.find(({ state }) => state !== 'dead')
      if (other === undefined) return own
      this.#removeOwnLock()
      if (other.state === 'unreachable') await this.#awaitRemoteHolder(other)
      else if (other.state === 'denied') throw lockedByOtherUser(this.#shownPath, other.pid)
      else if (attempt++ === attemptsMax) throw lockedBy(this.#shownPath, other.pid)
      await delay(Math.random() * retryAfterMsMax)
    }
  }

  /** Resolves when the lock of another host is released or revoked. Throws if its holder runs. */
  async #awaitRemoteHolder({ path, pid, host }: OtherLock): Promise<void> {
    if (this.#state !== 'new') throw lockedElsewhere(this.#shownPath, pid, host)
    const seconds = Math.ceil((this.#waitOptions.silenceMs + 2 * this.#waitOptions.leaseMs) / 1000)
    this.#options.onWait?.(
      `the data directory ${this.#shownPath} is locked by process ${pid} on ${host}; if that ` +
        `process does not answer, this one takes over after about ${seconds} s`,
    )
    const found = await observeHolder(path, this.#waitOptions)
    if (found === 'running') throw lockedElsewhere(this.#shownPath, pid, host)
    if (found === 'silent') revoke(path)
  }

  async #publish(): Promise<OwnLock> {
    const name = `lock.${process.pid}.${randomBytes(4).toString('hex')}`
    const path = join(this.#directory, name)
    const { socket: kind, isShared } = this.#options
    const accept: Accept = (socket) => {
      this.#connections.add(socket)
      this.#onConnection(socket.on('close', () => this.#connections.delete(socket)))
    }
    const server = await (kind === 'abstract'
      ? listenOnAbstractSocket(this.#directory)
      : listenIn(this.#directory, name, isShared ? accept : undefined))
    try {
      const isAbstract = String(server.address()).startsWith('\0')
      const mount = isAbstract ? withNamespace(mountOf(this.#directory)) : mountOf(this.#directory)
      const record = new LockRecord(path, mount, this.#waitOptions)
      const timer = setInterval(() => {
        this.#problem ??= record.read()
        this.check()
      }, this.#waitOptions.pollMs).unref()
      this.#ownLock = { path, hasFile: fs.existsSync(path), mount, server, record, timer }
      return this.#ownLock
    } catch (error) {
      server.close()
      removeLock(path)
      throw error
    }
  }

  #removeOwnLock(): void {
    const own = this.#ownLock
    this.#ownLock = null
    if (own !== null) {
      clearInterval(own.timer)
      removeLock(own.path)
      own.server.close()
    }
    // Workers stay connected while the lock is renewed.
    if (this.#state !== 'held') for (const socket of this.#connections) socket.destroy()
  }
}

/** Locks an existing directory. Throws a `DirectoryError` if another process holds it. */
export async function lockDirectory(
  path: string,
  options: DirectoryLockOptions = {},
): Promise<DirectoryLock> {
  const lock = new DirectoryLock(path, options)
  try {
    await lock.take()
    return lock
  } catch (error) {
    lock.release()
    throw error
  }
}

/** Describes the process that holds the directory's lock; null if none does. Changes no data. */
export async function directoryHolder(directory: string): Promise<string | null> {
  for (const { path, pid, host, state } of await otherLocks(directory, mountOf(directory))) {
    if (state === 'dead') continue
    if (state !== 'unreachable') return `process ${pid}`
    // In a read-only copy of a directory the probe fails. Treat that copy as not locked.
    const found = await observeHolder(path, lockTimes).catch(() => 'silent')
    if (found === 'running') return `process ${pid} on ${host}`
  }
  return null
}

function otherLocks(directory: string, mount: Mount, own?: string): Promise<OtherLock[]> {
  const names = fs.readdirSync(directory).flatMap((name) => {
    return /^lock\.\d+\.[0-9a-f]{8}(?=$|\.host$)/.exec(name) ?? []
  })
  const paths = [...new Set(names)].map((name) => join(directory, name))
  return Promise.all(paths.filter((path) => path !== own).map((path) => examineLock(path, mount)))
}

async function examineLock(path: string, mount: Mount): Promise<OtherLock> {
  const pid = Number(basename(path).split('.')[1])
  const code = await probe(dirname(path), basename(path))
  const theirs = mountOfHolder(path)
  const lock = { path, pid, host: theirs?.host ?? 'another host' }
  if (code === 'EACCES' || code === 'EPERM') return { ...lock, state: 'denied' }
  // Any other error counts as a living holder: refusing the directory is safer than sharing it.
  if (!noListenerCodes.includes(code)) return { ...lock, state: 'running' }
  // A lock without a record file has a socket file, so ignore the network namespace.
  const own = theirs === null ? mountOf(dirname(path)) : mount
  if (!sharesSockets(own, theirs)) return { ...lock, state: 'unreachable' }
  return { ...lock, state: (await mayHaveFullBacklog(pid, path)) ? 'running' : 'dead' }
}
