/**
 * Locks a data directory for one process. The holder listens on a Unix socket in the directory, and
 * another process connects to it to find out whether the holder is alive. However the holder ends,
 * its socket stops answering, so no stale lock has to be removed by hand.
 *
 * Two processes can never hold the lock together. Each first publishes its own socket, already
 * listening, and only then looks for others. Of two processes, the one that looks later sees the
 * other. Both may give up and try again, but they never both continue.
 *
 * The lock works between all processes of one kernel, in any container. It does not work between
 * machines that share a network file system. If the file system cannot hold sockets (Linux only),
 * the lock is an abstract socket named after the directory's inode, which works within one network
 * namespace.
 */

import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { readdirSync, statSync } from 'node:fs'
import * as net from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { KontikiError } from '../base/errors.ts'
import { isError } from '../base/realms.ts'
import { fileMode } from './node-file.ts'

/**
 * The data directory cannot be used. The code `LOCKED` means that another process uses the
 * directory, and `UNUSABLE` that the system denies access to it.
 */
export class DirectoryError extends KontikiError<'LOCKED' | 'UNUSABLE'> {
  static override readonly brand: string = 'kontiki.DirectoryError'
  override readonly name = 'DirectoryError'
  declare readonly code: 'LOCKED' | 'UNUSABLE'
  /** The id of the other process, as that process sees it; null if it is unknown. */
  readonly pid: number | null

  constructor(code: DirectoryError['code'], message: string, pid: number | null, cause?: unknown) {
    super(code, 'notApplied', message, cause)
    this.pid = pid
  }
}

/** Returns the error for a directory that is in use. `detail` follows the name of its holder. */
export function lockedBy(path: string, pid: number | null, detail = ''): DirectoryError {
  const other = pid === null ? 'another process' : `process ${pid}`
  // A process in another container can have the same id as this one.
  const own = lockedHere.has(resolve(path))
    ? 'another server in this process'
    : `another thread of this process, or by ${other} of another container`
  const isOwn = pid === process.pid
  const holder = isOwn ? own : other
  const remedy = `${isOwn ? 'close' : 'stop'} it first, or give this server a directory of its own`
  const text = `the data directory ${path} is in use by ${holder}${detail}; ${remedy}`
  return new DirectoryError('LOCKED', text, pid)
}

/** The directories that this process has locked. All copies of the package share the set. */
const lockedHere = sharedSet(Symbol.for('kontiki.lockedDirectories'))

function sharedSet(name: symbol): Set<string> {
  const shared = globalThis as Record<symbol, Set<string> | undefined>
  shared[name] ??= new Set()
  return shared[name]
}

interface DirectoryLockOptions {
  /** Where the socket is. Default: in the directory, if its file system can hold sockets. */
  readonly socket?: 'directory' | 'abstract'
  /** Keeps the connections to the socket for `answerWith`, if other users cannot connect. */
  readonly isShared?: boolean
}

/**
 * Two processes that start at the same moment both give up. Each makes so many attempts before it
 * fails.
 */
const attemptsMax = 4
const retryAfterMsMax = 60

/**
 * The longest path of a socket that works everywhere (macOS has 104 bytes with the zero at the
 * end).
 */
const socketPathBytesMax = 103

/** The error codes of a file system that cannot hold sockets. */
const noSocketsHere: readonly string[] = ['EPERM', 'EOPNOTSUPP', 'ENOTSUP', 'ENOSYS', 'EINVAL']

/** The name of a listening socket, with the process id of its holder. */
const lockName = /^lock\.(\d+)\.[0-9a-f]{8}$/

/** The rights of the group and of all users, without which they cannot connect to a socket. */
const [othersWrite, othersEnter] = [0o022, 0o011]

/** The error codes of a connection to a socket whose holder is gone. */
const holderIsGone: readonly string[] = ['ECONNREFUSED', 'ENOENT']

/**
 * A lock that is held until `release` or the end of the process. It does not keep the process
 * alive.
 */
export class DirectoryLock {
  readonly #server: net.Server
  readonly #socketPath: string | null
  readonly #connections = new Set<net.Socket>()
  #directory = ''
  #answer: (socket: net.Socket) => void = () => {}
  /** The lock that was taken after the socket of this one was deleted. */
  #renewed: DirectoryLock | null = null
  readonly #isShared: boolean

  constructor(server: net.Server, socketPath: string | null, isShared = false) {
    this.#server = server.unref()
    this.#socketPath = socketPath
    this.#isShared = isShared
    if (!isShared) return
    server.off('connection', sendPid).on('connection', (socket) => {
      this.#connections.add(socket.on('error', () => socket.destroy()))
      this.#answer(socket.on('close', () => this.#connections.delete(socket)))
    })
  }

  /** Passes on the connections of a shared lock, also those that wait. Call it once. */
  answerWith(answer: (socket: net.Socket) => void): void {
    this.#answer = answer
    for (const socket of this.#connections) answer(socket)
  }

  /** Whether the socket was deleted, so that another process can take the directory. */
  get isLost(): boolean {
    const path = (this.#renewed ?? this).#socketPath
    return this.#directory !== '' && path !== null && !fs.existsSync(path)
  }

  /** Takes a lost lock again. Throws {@link DirectoryError} if another process has taken it. */
  async renew(): Promise<void> {
    const directory = this.#directory
    const lock = await lockDirectory(directory, { isShared: this.#isShared })
    const before = this.#renewed
    this.#renewed = lock
    if (this.#directory === '') return lock.release()
    lock.answerWith((socket) => this.#answer(socket))
    before?.release()
    lockedHere.add(directory)
  }

  /** Records that this process holds the directory, until `release`. */
  heldFor(directory: string): this {
    this.#directory = directory
    lockedHere.add(directory)
    return this
  }

  release(): void {
    this.#renewed?.release()
    lockedHere.delete(this.#directory)
    this.#directory = ''
    if (this.#socketPath !== null) fs.rmSync(this.#socketPath, { force: true })
    this.#server.close()
    for (const socket of this.#connections) socket.destroy()
  }
}

/** Locks an existing directory. Throws {@link DirectoryError} if another process holds it. */
export async function lockDirectory(
  path: string,
  options: DirectoryLockOptions = {},
): Promise<DirectoryLock> {
  if (options.socket === 'abstract') return lockByName(path)
  for (let attempt = 1; ; attempt++) {
    const result = await lockBySocket(path, options.isShared === true)
    if (result === 'unsupported' && process.platform === 'linux') return lockByName(path)
    if (result === 'unsupported') {
      throw directoryProblem(path, new Error('its file system cannot hold the socket of the lock'))
    }
    if (result instanceof DirectoryLock) return result.heldFor(resolve(path))
    if (attempt === attemptsMax) throw lockedBy(path, result.holder)
    await delay(Math.random() * retryAfterMsMax)
  }
}

/**
 * Returns the id of the process that holds the directory, or null. Changes nothing in the
 * directory. A lock by an abstract socket (see above) is not found.
 */
export async function directoryHolder(path: string): Promise<number | null> {
  const directory = new SocketDirectory(path)
  try {
    for (const { name, pid } of lockSockets(path)) {
      const code = await connect(directory.address(name))
      if (!holderIsGone.includes(code)) return pid
    }
    return null
  } finally {
    directory.close()
  }
}

/** Returns the sockets of locks in a directory. Their holders may be gone. */
export function lockSockets(path: string): { readonly name: string; readonly pid: number }[] {
  return fs.readdirSync(path).flatMap((name) => {
    const match = lockName.exec(name)
    return match === null ? [] : [{ name, pid: Number(match[1]) }]
  })
}

/** Connects to one of the {@link lockSockets}. All failures are events of the socket. */
export function connectToLock(path: string, name: string): net.Socket {
  const directory = new SocketDirectory(path)
  try {
    // The system has resolved the address when this returns.
    return net.connect(directory.address(name))
  } catch (error) {
    return new net.Socket().destroy(error as Error)
  } finally {
    directory.close()
  }
}

async function lockBySocket(
  path: string,
  isShared: boolean,
): Promise<DirectoryLock | { holder: number } | 'unsupported'> {
  const directory = new SocketDirectory(path)
  try {
    const own = `lock.${process.pid}.${randomBytes(4).toString('hex')}`
    // The socket gets its final name only once it listens: one that does not answer has a dead
    // holder.
    const server = await listen(directory.address(`${own}.new`)).catch((error: unknown) => {
      if (noSocketsHere.includes(codeOf(error))) return null
      throw error
    })
    if (server === null) return 'unsupported'
    try {
      fs.chmodSync(join(path, `${own}.new`), fileMode)
    } catch {
      // The shared folders of a Mac can hold a socket, but cannot change its mode.
    }
    fs.renameSync(join(path, `${own}.new`), join(path, own))
    const allows = (at: string, rights: number): boolean => (statSync(at).mode & rights) !== 0
    const isPrivate = !allows(join(path, own), othersWrite) || !allows(path, othersEnter)
    const lock = new DirectoryLock(server, join(resolve(path), own), isShared && isPrivate)
    const holder = await findOther(path, directory, own)
    if (holder === null) return lock
    lock.release()
    return { holder }
  } finally {
    directory.close()
  }
}

/**
 * Returns the process id of another living holder, or null. Removes the sockets of dead holders.
 */
async function findOther(
  path: string,
  directory: SocketDirectory,
  own: string,
): Promise<number | null> {
  for (const { name, pid } of lockSockets(path)) {
    if (name === own) continue
    const code = await connect(directory.address(name))
    if (code === 'ECONNREFUSED') fs.rmSync(join(path, name), { force: true })
    // Any other error counts as a living holder: refusing the directory is safer than sharing it.
    else if (code !== 'ENOENT') return pid
  }
  return null
}

/**
 * Returns the addresses of sockets. Their length is limited, so a long path goes through the open
 * directory on Linux, and through a temporary link elsewhere.
 */
class SocketDirectory {
  readonly #path: string
  #descriptor: number | null = null
  /** A private folder with the link. */
  #folder: string | null = null

  constructor(path: string) {
    this.#path = resolve(path)
  }

  address(name: string): string {
    const direct = join(this.#path, name)
    if (Buffer.byteLength(direct) <= socketPathBytesMax) return direct
    if (process.platform !== 'linux') return join(this.#link(), name)
    this.#descriptor ??= fs.openSync(this.#path, 'r')
    return `/proc/self/fd/${this.#descriptor}/${name}`
  }

  close(): void {
    if (this.#descriptor !== null) fs.closeSync(this.#descriptor)
    if (this.#folder === null) return
    fs.unlinkSync(join(this.#folder, 'd'))
    fs.rmdirSync(this.#folder)
  }

  #link(): string {
    if (this.#folder === null) {
      const isShort = Buffer.byteLength(tmpdir()) <= socketPathBytesMax / 2
      const folder = fs.mkdtempSync(join(isShort ? tmpdir() : '/tmp', 'kontiki-'))
      fs.symlinkSync(this.#path, join(folder, 'd'))
      this.#folder = folder
    }
    return join(this.#folder, 'd')
  }
}

async function lockByName(path: string): Promise<DirectoryLock> {
  const { dev, ino } = fs.statSync(path, { bigint: true })
  const address = `\0kontiki:${dev}:${ino}`
  try {
    return new DirectoryLock(await listen(address), null)
  } catch (error) {
    if (codeOf(error) === 'EADDRINUSE') throw lockedBy(path, await askPid(address))
    throw error
  }
}

/** Starts a server that sends its process id on each connection, and nothing else. */
function listen(address: string): Promise<net.Server> {
  return new Promise((listening, failed) => {
    const server = net.createServer(sendPid)
    server.on('error', failed)
    server.listen({ path: address, exclusive: true }, () => listening(server))
  })
}

function sendPid(socket: net.Socket): void {
  socket.on('error', () => socket.destroy())
  socket.end(String(process.pid)).resume()
  socket.unref()
}

/** Returns '' if a process listens at the address, otherwise the code of the error. */
function connect(address: string): Promise<string> {
  return new Promise((connected) => {
    const socket = net.connect(address)
    socket.on('connect', () => {
      connected('')
      socket.destroy()
    })
    socket.on('error', (error) => connected(codeOf(error)))
  })
}

/**
 * Returns the process id that the holder sends. Null if it does not answer, for example while it is
 * stopped.
 */
function askPid(address: string): Promise<number | null> {
  return new Promise((answered) => {
    const socket = net.connect(address).setEncoding('utf8').setTimeout(500)
    let text = ''
    socket.on('data', (piece) => {
      text += piece
      // Another program may have taken the name, and may never end its answer.
      if (!isPid(text)) socket.destroy()
    })
    socket.on('timeout', () => socket.destroy())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => answered(isPid(text) ? Number(text) : null))
  })
}

function isPid(text: string): boolean {
  return /^\d{1,10}$/.test(text)
}

function codeOf(error: unknown): string {
  return isError(error) && 'code' in error ? String(error.code) : ''
}

/*
 * Problems with a data directory, each in one line with its remedy: the directory cannot be used,
 * or other users can read it.
 */

const reasons: Readonly<Record<string, (path: string) => string>> = {
  EACCES: (path) => `this user may not write to ${path}`,
  EPERM: (path) => `this user may not write to ${path}`,
  EEXIST: (path) => `${path} exists, and is not a directory`,
  ENOTDIR: (path) => `a part of ${path} exists, and is not a directory`,
  EROFS: (path) => `${path} is on a file system that is read-only`,
  ENOSPC: (path) => `no space is left for ${path}`,
  ENAMETOOLONG: (path) => `the name ${path} is too long`,
}

/**
 * Describes in one line why the directory `path` cannot be used. The error may concern one above
 * it.
 */
export function directoryProblem(path: string, error: unknown): DirectoryError {
  const { code, path: where, message } = error as NodeJS.ErrnoException
  const reason = reasons[code ?? '']?.(where ?? path) ?? message ?? String(error)
  const problem = `cannot use the data directory ${path}: ${reason}`
  return new DirectoryError('UNUSABLE', problem, null, error)
}

/**
 * In the mode of a directory: every user may enter it. In that of a file: every user may read it.
 */
const everyoneEnters = 0o001
const everyoneReads = 0o004

/**
 * Returns a warning if every user of this machine can read files of the directory, otherwise null.
 * Directories that Kontiki makes are closed to other users, but an existing one can be open.
 */
export function exposureOf(path: string): string | null {
  const has = (at: string, right: number): boolean => {
    return ((statSync(at, { throwIfNoEntry: false })?.mode ?? 0) & right) !== 0
  }
  if (!has(path, everyoneEnters)) return null
  const files = readdirSync(path, { withFileTypes: true }).filter((entry) => entry.isFile())
  if (!files.some(({ name }) => has(join(path, name), everyoneReads))) return null
  return `every user of this machine can read the data directory ${path}; run: chmod -R go= ${path}`
}
