/**
 * Reads keys and their history from this server's own store. That works without a
 * majority, and costs the leader nothing. No answer grows with the size of the store.
 */
import { StoreError } from 'kontiki'
import { compareBytes, concatBytes } from 'kontiki/internal/base/bytes.js'
import { servesStaleReads } from 'kontiki/internal/consensus/replica/index.js'
import {
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type PageRequest,
  type Principal,
  type RangeRequest,
} from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import type { Base64, KeyDetails, KeyPage, Preview } from './messages.ts'

const rowsMax = 50

/** A page ends early once its keys exceed this total size. */
const keyBytesMax = 256 * 1024

const previewBytes = 160
const historyMax = 20
const slash = '/'.charCodeAt(0)

/** This server's store, and the user whose permissions apply to reads. */
export interface StoreReader {
  readonly member: RunningStore
  readonly user: Principal
}

/**
 * Whether a member's copy may be shown as data, even as old data. Any other copy is empty or partly
 * replayed, and would look like a loss.
 */
export function hasUsableCopy({ copy, server }: RunningStore): boolean {
  if (copy === 'current') return true
  return copy !== 'new' && servesStaleReads(copy) && server.status().lastApplied > 0
}

export async function readRange(
  { member, user }: StoreReader,
  query: PageRequest | RangeRequest,
): Promise<{ readonly entries: KeyValue[]; readonly count: number; readonly more: boolean }> {
  // Unlike `member.read`, this read is not counted in the console's plot of requests.
  const result = await member.timeSlice(member.machine.answerInSteps(query, user))
  if (result.kind === 'range') return { ...result, entries: [...result.entries] }
  throw new StoreError(result.kind === 'error' ? result.code : 'malformed')
}

async function firstEntryIn(
  reader: StoreReader,
  keys: KeyRange,
  revision = 0,
): Promise<KeyValue | undefined> {
  const query = { kind: 'page', keys, revision, limit: 1, keysOnly: false } as const
  const page = await readRange(reader, { ...query, withExpiries: revision === 0 })
  return page.entries[0]
}

/** Lists the keys with a prefix like a directory: all keys below the next `/` share one row. */
export async function listKeys(
  reader: StoreReader,
  prefix: Uint8Array,
  from: Uint8Array,
): Promise<KeyPage> {
  const end = prefixEnd(prefix)
  const rows: KeyPage['rows'][number][] = []
  let first: Uint8Array | null = compareBytes(from, prefix) > 0 ? from : prefix
  for (let bytes = 0; first !== null; ) {
    const entry: KeyValue | undefined = await firstEntryIn(reader, { kind: 'range', first, end })
    if (entry === undefined) break
    if (rows.length === rowsMax || bytes > keyBytesMax) return { rows, next: base64(first) }
    const folder: Uint8Array = entry.key.subarray(0, entry.key.indexOf(slash, prefix.length) + 1)
    const isFolder: boolean = folder.length > 0
    const key = isFolder ? folder : entry.key
    const expiresAt = isFolder ? null : (entry.expiresAt ?? null)
    rows.push({ key: base64(key), value: isFolder ? null : previewOf(entry.value), expiresAt })
    bytes += key.length
    first = isFolder ? prefixEnd(folder) : concatBytes([key, Uint8Array.of(0)])
  }
  return { rows, next: null }
}

/** Returns the first key after all keys with a prefix; null if there is none. */
function prefixEnd(prefix: Uint8Array): Uint8Array | null {
  // Copy the prefix, because `slice` on a Buffer would share its memory.
  const keys = keysWithPrefix(new Uint8Array(prefix))
  return keys.kind === 'range' ? keys.end : null
}

/** Reads a key as of a revision, and its values back to its creation. */
export async function readKey(
  reader: StoreReader,
  key: Uint8Array,
  revision: number,
): Promise<KeyDetails> {
  const keys = { kind: 'key', key } as const
  const current = await firstEntryIn(reader, keys)
  // A revision before the key's creation belongs to a deleted key of the same name.
  const isEarlier = current !== undefined && revision >= current.createRevision
  const earlier = isEarlier ? await firstEntryIn(reader, keys, revision) : undefined
  const found = revision === 0 ? current : earlier
  const entry = found && {
    value: base64(found.value),
    version: found.version,
    createRevision: found.createRevision,
    modRevision: found.modRevision,
    lease: leaseName(found.leaseId),
    expiresAt: found.expiresAt ?? null,
  }
  const history: KeyDetails['history'][number][] = []
  const ended = (historyEnd: KeyDetails['historyEnd']) => ({
    entry: entry ?? null,
    history,
    historyEnd,
  })
  try {
    for (let one = current; one !== undefined; ) {
      if (history.length === historyMax) return ended('limit')
      history.push({ ...previewOf(one.value), revision: one.modRevision, version: one.version })
      one = one.version === 1 ? undefined : await firstEntryIn(reader, keys, one.modRevision - 1)
    }
    return ended('created')
  } catch (error) {
    if (error instanceof StoreError && error.code === 'compacted') return ended('compacted')
    throw error
  }
}

export function base64({ buffer, byteOffset, length }: Uint8Array): Base64 {
  return Buffer.from(buffer, byteOffset, length).toString('base64')
}

/** Returns the first bytes of a value and its size, without splitting a UTF-8 character. */
export function previewOf(value: Uint8Array): Preview {
  let end = previewBytes
  while (end > previewBytes - 3 && ((value[end] ?? 0) & 0xc0) === 0x80) end -= 1
  return { start: base64(value.subarray(0, end)), size: value.length }
}

/** Returns the id of a lease as `kontiki kv lease` prints it; null for no lease. */
export function leaseName(leaseId: bigint): string | null {
  return leaseId === 0n ? null : BigInt.asUintN(64, leaseId).toString(16)
}
