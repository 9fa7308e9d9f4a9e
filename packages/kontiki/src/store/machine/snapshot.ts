/**
 * The bytes of the store's snapshots: a chunk with the revisions and the leases, then chunks with
 * the expiries of keys, then chunks of records in the order of their revisions.
 */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { latin1Decode, latin1Encode } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import { finish, Pace, type Steps } from '../../base/steps.ts'
import {
  type Features,
  firstChunkOf,
  readFeatures,
  SnapshotError,
  snapshotPause,
  writeFeatures,
} from '../../consensus/state-machine/index.ts'
import { type AccessState, accessFeature } from './access.ts'
import { readAccessState, writeAccessState } from './access-encoding.ts'
import { putSizeBound } from './encoding.ts'
import { type Expiry, expiryFeature } from './expiries.ts'
import {
  readEntry,
  readFlag,
  readLeaseId,
  readList,
  readUrls,
  writeEntry,
  writeFlag,
  writeLeaseId,
  writeUrls,
} from './field-encoding.ts'
import { type Checkpoints, checkpointsFeature } from './lease-checkpoints.ts'
import { firstRevision, type KeyValue } from './requests.ts'

/** The version of the snapshot format. Version 1 has no list of features. */
const snapshotVersion = 2

/** Approximate size of a chunk. An entry is never split. */
const chunkBytes = defineLimit('store.chunkBytes', 64 * 1024, 256)

/** What a snapshot contains in addition to the records. */
export interface SnapshotHeader {
  /** The active features. The log no longer has the entries that activated them. */
  readonly features: Features
  readonly revision: number
  readonly compactRevision: number
  /** The leases, in the order in which they were granted. */
  readonly leases: readonly { readonly leaseId: bigint; readonly ttlSeconds: number }[]
  /** The URLs at which clients reach each server. */
  readonly clientUrls: ReadonlyMap<string, readonly string[]>
  readonly quotaBytes: number
  readonly isFull: boolean
  /** The users and roles; present if and only if their feature is active. */
  readonly access?: AccessState | undefined
  /** The lease checkpoints, if their feature is active. Without them, leases get their full TTL. */
  readonly checkpoints?: Checkpoints | undefined
  /** The times at which keys expire. Only if their feature is active. */
  readonly expiries?: readonly Expiry[] | undefined
}

/** Writes a snapshot. `entries` must be as of the same moment as the header. */
export function* writeStoreSnapshot(
  {
    features,
    revision,
    compactRevision,
    leases,
    clientUrls,
    quotaBytes,
    isFull,
    access,
    checkpoints,
    expiries = [],
  }: SnapshotHeader,
  entries: Iterable<KeyValue>,
): Generator<Uint8Array> {
  const pace = new Pace()
  const header = new ByteWriter().number(snapshotVersion)
  writeFeatures(header, features)
  header
    .number(revision)
    .number(compactRevision + 1)
    .number(leases.length)
  for (const { leaseId, ttlSeconds } of leases) {
    writeLeaseId(header, leaseId)
    header.number(ttlSeconds)
    if (pace.spend(1)) yield snapshotPause
  }
  header.number(clientUrls.size)
  for (const [serverId, urls] of clientUrls) writeUrls(header, serverId, urls)
  writeFlag(header.number(quotaBytes), isFull)
  if (access !== undefined) writeAccessState(header, access)
  if (features.names.includes(checkpointsFeature)) {
    header.number(checkpoints?.round ?? 0)
    for (const at of leases.keys()) {
      header.number(checkpoints?.seconds[at] ?? 0).number(checkpoints?.grantRounds[at] ?? 0)
      if (pace.spend(1)) yield snapshotPause
    }
  }
  if (features.names.includes(expiryFeature)) header.number(expiries.length)
  yield header.finish()
  yield* chunksOf(expiries, ({ key }) => key.length + 16, writeExpiry)
  yield* chunksOf(entries, putSizeBound, writeEntry)
}

function* chunksOf<Item>(
  items: Iterable<Item>,
  sizeOf: (item: Item) => number,
  write: (writer: ByteWriter, item: Item) => void,
): Generator<Uint8Array> {
  let writer: ByteWriter | null = null
  for (const item of items) {
    if (writer !== null && writer.length + sizeOf(item) > chunkBytes()) {
      yield writer.finish()
      writer = null
    }
    writer ??= new ByteWriter(chunkBytes())
    write(writer, item)
  }
  if (writer !== null) yield writer.finish()
}

function writeExpiry(writer: ByteWriter, { key, dateMs }: Expiry): void {
  writer.bytes(latin1Encode(key)).number(dateMs)
}

/**
 * Reads a snapshot: the header now, and the records as they are asked for. Throws SnapshotError if
 * {@link writeStoreSnapshot} did not write it.
 */
export function readStoreSnapshot(chunks: Iterable<Uint8Array>): StoreSnapshot {
  return finish(openStoreSnapshot(chunks, new Pace(), () => {}))
}

interface StoreSnapshot {
  readonly header: SnapshotHeader
  readonly entries: Iterable<KeyValue>
}

/** Like {@link readStoreSnapshot}, in steps. The first step passes the features to `check`. */
export function* openStoreSnapshot(
  chunks: Iterable<Uint8Array>,
  pace: Pace,
  check: (features: Features) => void,
): Steps<StoreSnapshot> {
  const iterator = chunks[Symbol.iterator]()
  const first = firstChunkOf(iterator)
  if (first.length === 0) throw damagedSnapshotError()
  const reader = new ByteReader(first)
  let header = yield* readHeader(reader, pace, check)
  if (header.features.names.includes(expiryFeature)) {
    header = { ...header, expiries: yield* readExpiries(iterator, reader.number(), pace) }
  }
  if (!reader.isComplete) throw damagedSnapshotError()
  return { header, entries: snapshotEntries({ [Symbol.iterator]: () => iterator }, header) }
}

function* readExpiries(chunks: Iterator<Uint8Array>, count: number, pace: Pace): Steps<Expiry[]> {
  const expiries: Expiry[] = []
  while (expiries.length < count) {
    const reader = new ByteReader(firstChunkOf(chunks))
    do {
      expiries.push({ key: latin1Decode(reader.bytes()), dateMs: reader.number() })
      if (pace.spend(2)) yield
    } while (reader.remaining > 0)
    if (!reader.isComplete || expiries.length > count) throw damagedSnapshotError()
  }
  return expiries
}

/** Reads the records, and checks that they are in order and that the last one is there. */
function* snapshotEntries(
  chunks: Iterable<Uint8Array>,
  { revision, compactRevision }: SnapshotHeader,
): Generator<KeyValue> {
  let lastRevision = firstRevision
  for (const chunk of chunks) {
    const reader = new ByteReader(chunk)
    while (reader.remaining > 0) {
      const entry = readEntry(reader)
      if (reader.hasFailed || entry.modRevision < lastRevision) throw damagedSnapshotError()
      lastRevision = entry.modRevision
      yield entry
    }
    if (!reader.isComplete) throw damagedSnapshotError()
  }
  // After a backup is restored, the revision jumps ahead, so the last revision has no record.
  const isSkipped = lastRevision < revision && compactRevision === revision
  if (lastRevision !== revision && !isSkipped) throw damagedSnapshotError()
}

function* readHeader(
  reader: ByteReader,
  pace: Pace,
  check: (features: Features) => void,
): Steps<SnapshotHeader> {
  const version = reader.number()
  if (version < 1 || version > snapshotVersion) {
    throw new SnapshotError(`version ${version} of the store's snapshot is not known`)
  }
  const features = version === 1 ? { version, names: [] } : readFeatures(reader)
  if (!reader.hasFailed) check(features)
  const [revision, compactRevision] = [reader.number(), reader.number() - 1]
  const leases: SnapshotHeader['leases'][number][] = []
  for (let left = reader.number(); left > 0 && !reader.hasFailed; left--) {
    leases.push({ leaseId: readLeaseId(reader), ttlSeconds: reader.number() })
    if (pace.spend(1)) yield
  }
  const clientUrls = new Map(readList(reader, () => readUrls(reader)))
  const quotaBytes = reader.number()
  return {
    features,
    revision,
    compactRevision,
    leases,
    clientUrls,
    quotaBytes,
    isFull: readFlag(reader),
    access: features.names.includes(accessFeature) ? readAccessState(reader) : undefined,
    checkpoints: features.names.includes(checkpointsFeature)
      ? yield* readCheckpoints(reader, leases.length, pace)
      : undefined,
  }
}

function* readCheckpoints(reader: ByteReader, count: number, pace: Pace): Steps<Checkpoints> {
  const read = { round: reader.number(), seconds: [] as number[], grantRounds: [] as number[] }
  for (let left = count; left > 0; left--) {
    read.seconds.push(reader.number())
    read.grantRounds.push(reader.number())
    if (pace.spend(1)) yield
  }
  return read
}

function damagedSnapshotError(): SnapshotError {
  return new SnapshotError("the snapshot's keys are damaged")
}
