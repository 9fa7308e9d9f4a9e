/**
 * The socket of a directory's lock, on each system. Other processes of the host connect to it, to
 * find out whether its holder is alive, or to share the holder's member.
 */
import * as fs from 'node:fs'
import * as net from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { directoryProblem, lockedBy } from './directory-errors.ts'
import { admitClient, newSecrets, pipeAddress, verifyHolder } from './lock-pipe.ts'
import { fileMode } from './node-file.ts'
import { hasCode, isWindows } from './system.ts'

/** The longest socket path on all systems (macOS allows 104 bytes with the final zero). */
const socketPathBytesMax = 103

/** The error codes of a file system that cannot hold sockets. */
const noSocketCodes: readonly string[] = ['EPERM', 'EOPNOTSUPP', 'ENOTSUP', 'ENOSYS', 'EINVAL']

/** The name of a listening socket, with the process id of its holder. */
const lockNamePattern = /^lock\.(\d+)\.[0-9a-f]{8}$/

/** The write and search bits for group and others. Other users need both to connect to a socket. */
const [othersWrite, othersEnter] = [0o022, 0o011]

/**
 * The socket's mode on macOS, where `fs.watch` throws for a socket. It is write-only, because file
 * watchers such as chokidar skip unreadable files, and connecting needs only write access.
 */
const ownerWriteOnlyMode = 0o200

/** The timeout of a probe on Windows, where connecting to a paused holder would hang. */
const probeTimeoutMs = 1000

export type Accept = (socket: net.Socket) => void

/**
 * Listens on the socket `name` in the directory. If only this user can connect to it, `accept` gets
 * the connections. Otherwise each connection only receives the id of this process.
 */
export async function listenIn(
  path: string,
  name: string,
  accept: Accept = sendPid,
): Promise<net.Server> {
  if (isWindows()) return listenOnPipe(path, name, accept)
  const directory = new SocketDirectory(path)
  let isPrivate = false
  const answer: Accept = (socket) => (isPrivate ? accept : sendPid)(socket)
  let server: net.Server
  try {
    // Use a temporary name first: a socket that does not listen yet looks like a stale lock.
    server = await listen(directory.address(`${name}.new`), answer)
  } catch (error) {
    if (!hasCode(error, ...noSocketCodes)) throw error
    if (process.platform === 'linux') return listenOnAbstractSocket(path)
    throw directoryProblem(path, new Error('its file system cannot hold the socket of the lock'))
  } finally {
    directory.close()
  }
  const temporary = join(path, `${name}.new`)
  try {
    fs.chmodSync(temporary, process.platform === 'darwin' ? ownerWriteOnlyMode : fileMode)
  } catch {
    // The shared folders of a Mac can hold a socket, but cannot change its mode.
  }
  // `bigint` avoids the fault of Node that `removeFileSync` describes.
  const allows = (at: string, rights: number): boolean =>
    (Number(fs.statSync(at, { bigint: true }).mode) & rights) !== 0
  isPrivate = !allows(temporary, othersWrite) || !allows(path, othersEnter)
  fs.renameSync(temporary, join(path, name))
  return server
}

async function listenOnPipe(path: string, name: string, accept: Accept): Promise<net.Server> {
  const secrets = newSecrets()
  const server = await listen(pipeAddress(path, name), (socket) => {
    admitClient(socket, secrets, () => accept(socket))
  })
  try {
    fs.writeFileSync(join(path, name), secrets, { mode: fileMode })
  } catch (error) {
    server.close()
    throw error
  }
  return server
}

/** Listens on an abstract Linux socket that is named after the directory's inode. */
export async function listenOnAbstractSocket(path: string): Promise<net.Server> {
  const { dev, ino } = fs.statSync(path, { bigint: true })
  const address = `\0kontiki:${dev}:${ino}`
  try {
    return await listen(address, sendPid)
  } catch (error) {
    if (hasCode(error, 'EADDRINUSE')) throw lockedBy(path, await askPid(address))
    throw error
  }
}

/** Lists the lock sockets in a directory. The processes that created them may have ended. */
export function lockSockets(path: string): { readonly name: string; readonly pid: number }[] {
  return fs.readdirSync(path).flatMap((name) => {
    const match = lockNamePattern.exec(name)
    return match === null ? [] : [{ name, pid: Number(match[1]) }]
  })
}

/**
 * Connects to one of the {@link lockSockets}. Calls `usable`, perhaps at once, when the caller may
 * read and write. After a failure, the socket closes.
 */
export function connectToLock(path: string, name: string, usable: Accept): net.Socket {
  const socket = connect(path, name)
  if (!isWindows()) {
    usable(socket)
    return socket
  }
  try {
    verifyHolder(socket, fs.readFileSync(join(path, name)), () => usable(socket))
  } catch (error) {
    socket.destroy(error as Error)
  }
  return socket
}

/** Connects to a lock's socket. Resolves with the error code, or with '' if a process listens. */
export function probe(path: string, name: string): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect(path, name)
    const end = (error?: NodeJS.ErrnoException): void => {
      resolve(error?.code ?? '')
      socket.destroy()
    }
    socket.on('connect', end).on('error', end)
    if (isWindows()) socket.setTimeout(probeTimeoutMs, end)
  })
}

function connect(path: string, name: string): net.Socket {
  const directory = new SocketDirectory(path)
  const socket = new net.Socket().on('error', () => {})
  try {
    // `connect` resolves the path synchronously, so the directory can be closed right afterwards.
    return socket.connect({ path: isWindows() ? pipeAddress(path, name) : directory.address(name) })
  } catch (error) {
    return socket.destroy(error as Error)
  } finally {
    directory.close()
  }
}

/**
 * Builds socket paths within the length limit. A long path goes through /proc/self/fd on Linux, and
 * through a temporary symbolic link elsewhere.
 */
class SocketDirectory {
  readonly #path: string
  #descriptor: number | null = null
  /** The private temporary folder that contains the symbolic link; null until it is needed. */
  #folder: string | null = null

  constructor(path: string) {
    this.#path = resolve(path)
  }

  address(name: string): string {
    const direct = join(this.#path, name)
    if (Buffer.byteLength(direct) <= socketPathBytesMax) return direct
    if (process.platform !== 'linux') return join(this.#shortSymlink(), name)
    this.#descriptor ??= fs.openSync(this.#path, 'r')
    return `/proc/self/fd/${this.#descriptor}/${name}`
  }

  close(): void {
    if (this.#descriptor !== null) fs.closeSync(this.#descriptor)
    if (this.#folder === null) return
    fs.unlinkSync(join(this.#folder, 'd'))
    fs.rmdirSync(this.#folder)
  }

  #shortSymlink(): string {
    if (this.#folder === null) {
      const isShort = Buffer.byteLength(tmpdir()) <= socketPathBytesMax / 2
      const folder = fs.mkdtempSync(join(isShort ? tmpdir() : '/tmp', 'kontiki-'))
      fs.symlinkSync(this.#path, join(folder, 'd'))
      this.#folder = folder
    }
    return join(this.#folder, 'd')
  }
}

function listen(address: string, accept: Accept): Promise<net.Server> {
  return new Promise((listening, failed) => {
    const server = net.createServer((socket) => accept(socket.on('error', () => socket.destroy())))
    server.on('error', failed)
    server.listen({ path: address, exclusive: true }, () => listening(server.unref()))
  })
}

function sendPid(socket: net.Socket): void {
  socket.end(String(process.pid)).on('data', () => {})
  socket.unref()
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
      // Another program may listen on this address and send without end, so stop at invalid data.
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
