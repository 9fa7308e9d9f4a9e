/**
 * The value of a lock's key: the process that holds the lock or waits for it, as JSON. The keys of
 * etcd's clients, and some stored ones, are empty. In an election, the value is the candidate's
 * name instead, because all clients read it as that.
 */
import { utf8Encode } from '../../base/bytes.ts'

/** A process that uses a store. */
export interface LockHolder {
  readonly host: string
  readonly pid: number
  /** The id of the process's member. A client of `connectStore` has none. */
  readonly member?: string
}

/** The fields of a connection that identify its process. */
interface ConnectionIdentity {
  /** The connection's name: `MEMBER`, `MEMBER:PID` (worker), `HOST:PID` (client), or simulated. */
  readonly name: string
  readonly runtime: { readonly instance?: LockHolder; now(): number }
}

/** Returns the process of a connection. A simulated program has its name as host, and the pid 0. */
export function ownLockHolder({ name, runtime }: ConnectionIdentity): LockHolder {
  if (runtime.instance === undefined) return { host: name, pid: 0 }
  const { host, pid } = runtime.instance
  if (name === `${host}:${pid}`) return { host, pid }
  return { host, pid, member: name.replace(/:\d+$/, '') }
}

export function encodeHolder(holder: LockHolder): Uint8Array {
  return utf8Encode(JSON.stringify(holder))
}

/** Longer values are not parsed. The name of a host has at most 255 bytes. */
const holderBytesMax = 2048

/** Decodes a holder; null if it is invalid. Its strings are untrusted: escape them for display. */
export function decodeHolder(value: Uint8Array): LockHolder | null {
  if (value.length > holderBytesMax) return null
  try {
    const { host, pid, member } = JSON.parse(Buffer.from(value).toString())
    if (typeof host !== 'string' || !Number.isSafeInteger(pid)) return null
    return typeof member === 'string' ? { host, pid, member } : { host, pid }
  } catch {
    return null
  }
}
