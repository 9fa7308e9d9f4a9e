/**
 * The part of a directory's lock that other hosts can see: a small file beside the socket. Its
 * holder reads it regularly, to answer probes and to learn that the lock was revoked. takeover.ts
 * is the other side.
 */
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname } from 'node:path'
import { DirectoryError } from './directory-errors.ts'
import { sharedSystem } from './durable-names.ts'
import { fileMode } from './node-file.ts'
import { lacksDescriptors } from './spare-descriptors.ts'
import { hasCode, type Mount, readTextOrEmpty } from './system.ts'

/** The timing of the lock protocol. It must be equal on all hosts, so only tests change it. */
export interface LockTimes {
  /** The lock's holder reads its record file this often. */
  readonly pollMs: number
  /** After reading its record file, the holder may assume for this long that it has the lock. */
  readonly leaseMs: number
  /** Another host revokes the lock after this time without an answer. */
  readonly silenceMs: number
}

export const lockTimes: LockTimes = { pollMs: 500, leaseMs: 1000, silenceMs: 10_000 }

/** The suffixes that the files of a lock add to the name of its socket. */
export const suffixes = {
  record: '.host',
  /** A file that shows that another host has revoked the lock. It contains that host's name. */
  revoked: '.revoked',
  /** Replaces `.revoked` once the former holder can no longer change the data. */
  fenced: '.fenced',
  /** The temporary copy of a data file that the new holder makes during a takeover. */
  copy: '.copy',
} as const

/** The record begins with a random token, which the holder renews when a probe writes `?` on it. */
const tokenBytes = 8
const probeMark = '?'
const randomToken = (): string => randomBytes(tokenBytes / 2).toString('hex')

export class LockRecord {
  readonly #lock: string
  readonly #isLocal: boolean
  readonly #leaseMs: number
  readonly #wasWritten: boolean = true
  #readAt = { monotonicMs: Number.NEGATIVE_INFINITY, wallMs: 0 }
  #revocation: Error | null = null

  /** Writes the record. `lock` is the path of the socket. */
  constructor(lock: string, mount: Mount, { leaseMs }: LockTimes) {
    this.#lock = lock
    this.#isLocal = mount.isLocal
    this.#leaseMs = leaseMs
    try {
      const text = `${randomToken()} ${JSON.stringify(mount)}\n`
      fs.writeFileSync(lock + suffixes.record, text, { mode: fileMode })
    } catch (error) {
      fs.rmSync(lock + suffixes.record, { force: true })
      // A server must start even on a full disk. Other hosts then watch its log files instead.
      if (!hasCode(error, 'ENOSPC', 'EDQUOT', 'EFBIG')) throw error
      this.#wasWritten = false
    }
  }

  get isDeleted(): boolean {
    return this.#wasWritten && !fs.existsSync(this.#lock + suffixes.record)
  }

  /** Returns an error if another host may have taken over the directory; otherwise null. */
  problem(): Error | null {
    // Check the wall clock too, because the monotonic clock stops while the host is suspended.
    const { monotonicMs, wallMs } = this.#readAt
    const ageMs = Math.max(performance.now() - monotonicMs, Date.now() - wallMs)
    return ageMs < this.#leaseMs ? this.#revocation : this.read()
  }

  /** Like `problem`, but always reads the file. */
  read(): Error | null {
    const readAt = { monotonicMs: performance.now(), wallMs: Date.now() }
    try {
      if (withRecord(this.#lock, 'r', (head) => head.startsWith(probeMark))) this.#answerProbe()
    } catch (error) {
      this.#revocation ??= revocationOf(this.#lock)
      // On Windows, a virus scanner or a backup can keep other processes from opening a file.
      const isPassing = hasCode(error, 'EBUSY') || lacksDescriptors(error)
      const isHarmless = this.#isLocal || isMissing(error) || isPassing
      if (!isHarmless) return this.#revocation ?? (error as Error)
    }
    this.#readAt = readAt
    return this.#revocation
  }

  #answerProbe(): void {
    try {
      withRecord(this.#lock, 'r+', (_, write) => write(randomToken()))
    } catch {
      // The disk may be full. The next reading tries again, or finds that the lock was revoked.
    }
  }
}

function revocationOf(lock: string): DirectoryError | null {
  // Check `.revoked` first, because it may be renamed to `.fenced` at any moment.
  const path = [lock + suffixes.revoked, lock + suffixes.fenced].find((one) => fs.existsSync(one))
  if (path === undefined) return null
  const taker = readTextOrEmpty(path) || 'another host'
  const problem = `the data directory ${dirname(lock)} was taken over by ${taker}`
  return new DirectoryError('LOCKED', `${problem}, because this process did not answer`, null)
}

/** Asks the holder for a sign of life. Returns its latest token; null if the record is gone. */
export function askHolder(lock: string): string | null {
  try {
    return withRecord(lock, 'r+', (head, write) => {
      if (!head.startsWith(probeMark)) write(probeMark)
      return head.slice(probeMark.length)
    })
  } catch (error) {
    if (isMissing(error)) return null
    throw error
  }
}

/** Returns the host and mount in the lock's record file; null if the file is unreadable. */
export function mountOfHolder(lock: string): Mount | null {
  try {
    const mount = JSON.parse(readTextOrEmpty(lock + suffixes.record).slice(tokenBytes))
    return typeof mount.host === 'string' ? mount : null
  } catch {
    return null
  }
}

/** Opens the record file anew for each use, because NFS revalidates its cache only on open. */
function withRecord<Result>(
  lock: string,
  flags: 'r' | 'r+',
  use: (head: string, write: (text: string) => void) => Result,
): Result {
  const descriptor = sharedSystem.openSync(lock + suffixes.record, flags)
  try {
    const head = Buffer.alloc(tokenBytes)
    fs.readSync(descriptor, head, 0, tokenBytes, 0)
    return use(head.toString(), (text) => fs.writeSync(descriptor, text, 0))
  } finally {
    sharedSystem.closeSync(descriptor)
  }
}

function isMissing(error: unknown): boolean {
  return hasCode(error, 'ENOENT', 'ESTALE', 'ENOTDIR')
}
