/**
 * Backups: the state machine and the sessions of a running cluster, as a stream of bytes. It begins
 * with a line of JSON that is padded with spaces, followed by the server's snapshot, zeros, and the
 * SHA-256 of everything before. All parts but the last have a multiple of 512 bytes.
 */
import { createHash } from 'node:crypto'
import { KontikiError } from '../../base/errors.ts'
import { type ClientCore, defaultClientOptions } from '../../consensus/client/index.ts'
import type { LogIndex, Term } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { Member, MembersAnswer } from '../../consensus/wire/index.ts'
import { type CallClock, call, type OperationSettings, pipelined, sleep } from '../calls/index.ts'
import { realClock } from '../runtime/index.ts'
import { crc32 } from '../settings/index.ts'
import type { Admin } from './admin.ts'

/** The settings of `Admin.backup`. */
export interface BackupSettings {
  /** Ends the backup when the signal is aborted. */
  readonly signal?: AbortSignal | undefined
  /** Called for each part that was read, with the total size. */
  readonly onProgress?: (bytes: number, totalBytes: number) => void
}

/** The first line of a backup. */
export interface BackupHeader {
  readonly format: typeof backupFormat
  /** The cluster and the server that the backup was taken from. */
  readonly clusterId: string | null
  readonly server: string
  readonly createdAt: string
  /** The backup contains the state after this entry. */
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
  /** Size of the snapshot, which follows the header. */
  readonly size: number
  /** Whether the state is that of a store, and not of another state machine. */
  readonly isStore: boolean
  /** The addresses of the voters by their ids. Missing in large clusters and in early releases. */
  readonly voters?: Readonly<Record<string, string>>
}

/** The most voters that the header lists. This keeps the header below 8 KiB. */
const listedVotersMax = 15

export const backupFormat = 'kontiki backup 1'

/** Headers and snapshots are padded to a multiple of this size. */
export const backupUnit = 512

/** Length of the SHA-256 at the end. */
export const backupHashBytes = 32

/** How often a backup checks whether the server's snapshot is recent enough. */
const pollIntervalMs = 20

/** A server that is behind and applies no entry for this long is not used for a backup. */
const stalledMs = 5000

type BackupAdmin = Pick<Admin, 'members' | 'takeSnapshot'>

/** Takes a backup; see `Admin.backup`. */
export async function* takeBackup(
  core: ClientCore,
  admin: BackupAdmin,
  { signal, onProgress = () => {} }: BackupSettings,
  clock: CallClock = realClock,
): AsyncGenerator<Uint8Array, void> {
  const settings = signal === undefined ? {} : { signal }
  const { address, status, first } = await openBackupSource(core, admin, settings, clock)
  const { id, cluster, machine, voters, addresses } = status
  const { lastIndex, lastTerm, size } = first
  const header: BackupHeader = {
    format: backupFormat,
    clusterId: cluster?.clusterId ?? null,
    server: id,
    createdAt: new Date().toISOString(),
    lastIndex,
    lastTerm,
    size,
    isStore: 'compactRevision' in machine,
    ...(voters.length <= listedVotersMax && {
      voters: Object.fromEntries(voters.map((voter) => [voter, addresses[voter] ?? ''])),
    }),
  }
  const hash = createHash('sha256')
  const hashed = (bytes: Uint8Array): Uint8Array => {
    hash.update(bytes)
    return bytes
  }
  yield hashed(encodeHeader(header))
  const read = async (offset: number, inFlight: number): Promise<typeof first> => {
    if (offset === 0) return first
    const timeoutMs = inFlight * defaultClientOptions.timeoutMs
    return call(core, 'readSnapshot', { lastIndex, offset }, { ...settings, address, timeoutMs })
  }
  let checksum = 0
  let bytes = 0
  for await (const part of pipelined(offsetsOf(size, first.data.length), read, clock)) {
    checksum = crc32(part.data, checksum)
    if (part.data.length === 0 || part.lastIndex !== lastIndex || part.checksum !== checksum) {
      const problem = `${id} no longer has the snapshot, or sent other data: start the backup again`
      throw new KontikiError('BAD_ANSWER', 'notApplied', problem)
    }
    yield hashed(part.data)
    bytes += part.data.length
    onProgress(bytes, size)
  }
  yield hashed(new Uint8Array(paddingAfter(size)))
  yield hash.digest()
}

/** All parts of a snapshot but the last are as long as the first. */
function* offsetsOf(size: number, partBytes: number): Generator<number> {
  for (let offset = 0; offset < size; offset += partBytes) yield offset
}

/** Starts the backup on a follower, and tries the next voter if that fails, as on a full disk. */
async function openBackupSource(
  core: ClientCore,
  admin: BackupAdmin,
  settings: OperationSettings,
  clock: CallClock,
) {
  const committed = await commitNewEntry(core, settings).catch((error) => {
    if (error.code !== 'DISK_FULL') throw error
  })
  const cluster = await admin.members(settings)
  // If full disks refuse the new entry, the longest log covers all completed writes.
  const index = committed ?? Math.max(...cluster.members.map(({ matchIndex }) => matchIndex))
  const awaitSnapshot = async (address: string): Promise<void> => {
    for (let [applied, sinceMs] = [-1, 0]; ; await sleep(clock, pollIntervalMs)) {
      const { id, lastApplied } = await statusOf(core, address, settings)
      const snapshot = lastApplied >= index && (await admin.takeSnapshot(address, settings))
      if (snapshot && snapshot.snapshotIndex >= index) return
      if (lastApplied !== applied) [applied, sinceMs] = [lastApplied, clock.now()]
      if (clock.now() < sinceMs + stalledMs) continue
      const problem = `${id} has applied no entry for ${stalledMs} ms: its disk may be full`
      throw new KontikiError('TIMEOUT', 'notApplied', problem)
    }
  }
  const failures: unknown[] = []
  for (const member of backupSourcesOf(cluster)) {
    const address = member.movedTo ?? member.address
    try {
      await awaitSnapshot(address)
      const status = await statusOf(core, address, settings)
      const begin = status.machine.onDisk === true ? awaitDiskCopy : readFirstPart
      return { address, status, first: await begin(core, address, settings) }
    } catch (error) {
      const isSilent = error instanceof KontikiError && /^(TIMEOUT|UNREACHABLE)$/.test(error.code)
      if (!isSilent && !isCopyFailure(error)) throw error
      failures.push(error)
    }
  }
  throw failures.find(isCopyFailure) ?? failures[0]
}

async function statusOf(core: ClientCore, address: string, settings: OperationSettings) {
  return JSON.parse((await call(core, 'status', {}, { ...settings, address })).json) as ServerStatus
}

function readFirstPart(core: ClientCore, address: string, settings: OperationSettings) {
  return call(core, 'readSnapshot', { lastIndex: 0, offset: 0 }, { ...settings, address })
}

function isCopyFailure(error: unknown): error is KontikiError {
  return error instanceof KontikiError && (error.code === 'DISK_FULL' || error.code === 'REFUSED')
}

/** Commits a new entry and returns its index, which is above that of every completed write. */
async function commitNewEntry(core: ClientCore, settings: OperationSettings): Promise<LogIndex> {
  const { clientId } = await call(core, 'register', {}, settings)
  await call(core, 'closeSession', { clientId }, settings)
  return clientId
}

/**
 * Makes a server copy its on-disk state into a snapshot, and returns the first part of that
 * copy. Each snapshot needs a new log entry, so this commits one entry for the copy, and another
 * for the small snapshot that later replaces it.
 */
async function awaitDiskCopy(core: ClientCore, address: string, settings: OperationSettings) {
  for (let mayRepeat = true; ; ) {
    await commitNewEntry(core, settings)
    try {
      const part = await readFirstPart(core, address, settings)
      await commitNewEntry(core, settings)
      return part
    } catch (error) {
      if (isCopyFailure(error)) throw error
      const isCopying = (await statusOf(core, address, settings)).machine.copying === 'preparing'
      // Try once more, because the copy may have finished just before the status was read.
      if (!isCopying && !mayRepeat) throw error
      mayRepeat = isCopying
    }
  }
}

/** Returns the followers, the most up-to-date first, and then the busier leader. */
function backupSourcesOf({ members, leaderId }: MembersAnswer): Member[] {
  const followers = members
    .filter(({ id, part, silentMs }) => {
      return id !== leaderId && part === 'voter' && silentMs !== null && silentMs < 1000
    })
    .sort((a, b) => b.matchIndex - a.matchIndex)
  return [...followers, ...members.filter(({ id }) => id === leaderId)]
}

function encodeHeader(header: BackupHeader): Uint8Array {
  const line = Buffer.from(JSON.stringify(header))
  const spaces = Buffer.alloc(paddingAfter(line.length + 1), ' ')
  return Buffer.concat([line, spaces, Buffer.from('\n')])
}

/** Returns the number of bytes to add after `length` bytes. */
export function paddingAfter(length: number): number {
  return (backupUnit - (length % backupUnit)) % backupUnit
}
