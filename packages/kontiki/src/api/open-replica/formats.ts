/**
 * The bytes that a member gives to its storage and its transport. The state and each record end
 * with a CRC-32 of their content. The checksum of a snapshot is in the state.
 */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { bytesEqual, concatBytes, noBytes, utf8Encode } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'
import type { IncarnationClaim } from '../../base/incarnation.ts'
import {
  type Entry,
  type EntryKind,
  entry,
  type Snapshot,
  snapshot,
} from '../../consensus/raft/index.ts'
import { StorageError } from '../../consensus/storage/index.ts'

const version = 1

/**
 * The version of the state and the messages of a member with `defineMachine`. The layout is that of
 * version 1. A member with the other kind of state machine would misread the commands.
 */
const definedMachineVersion = 2

interface MachineKind {
  /** Whether the state machine is from `defineMachine`. Default: false. */
  readonly isDefinedMachine?: boolean | undefined
}

function versionOf({ isDefinedMachine }: MachineKind): number {
  return isDefinedMachine ? definedMachineVersion : version
}

function isKnownVersion(given: number): boolean {
  return given === version || given === definedMachineVersion
}

/** Returns the setting of `openReplica` that takes this kind of state machine. */
export function settingOfMachine({ isDefinedMachine }: MachineKind): 'machine' | 'stateMachine' {
  return isDefinedMachine ? 'machine' : 'stateMachine'
}

/** A shared writer, because a new one would grow and copy its bytes for each record. */
const writer = new ByteWriter()

/** Clears the shared writer, in which an earlier exception may have left bytes, and returns it. */
function clearedWriter(): ByteWriter {
  return writer.useAndClear(() => writer)
}

/** All that a member stores beside its log and the content of its snapshot. */
export interface StoredState extends MachineKind {
  readonly id: string
  readonly clusterId: string
  /** A random number that identifies this storage. */
  readonly incarnation: number
  /** How often the storage was opened. */
  readonly starts: number
  /** Identifies the cluster. 0 until the member has bootstrapped or joined one. */
  readonly cluster: number
  /** The encoded configuration of the initial members. Empty unless this member is one of them. */
  readonly initial: Uint8Array
  readonly currentTerm: number
  readonly votedFor: string | null
  /** The records from this index on are invalid, and are being deleted. 0 if there are none. */
  readonly deletingFrom: number
  /** Which of two key sets, 0 or 1, holds the snapshot. The next snapshot goes to the other set. */
  readonly slot: number
  readonly snapshot: Snapshot | null
  /** Whether the log should have records. Detects a lost log while this state has survived. */
  readonly hasLog: boolean
  /** What a replay must reproduce. A stored header can end before these bytes. */
  readonly replayRecords?: Uint8Array
}

export function encodeState(state: StoredState): Uint8Array {
  clearedWriter().byte(versionOf(state)).text(state.id).text(state.clusterId)
  writer.number(state.incarnation).number(state.starts).number(state.cluster).bytes(state.initial)
  writer.number(state.currentTerm).text(state.votedFor ?? '')
  writer.number(state.deletingFrom).byte(state.slot)
  const last = state.snapshot ?? snapshot(0, 0, noBytes, 0, 0)
  writer.number(last.lastIndex).number(last.lastTerm).bytes(last.configuration)
  writer.number(last.size).number(last.checksum).byte(Number(state.hasLog))
  if (state.replayRecords !== undefined) writer.bytes(state.replayRecords)
  return finishWithChecksum()
}

/** The value of 'state' while `recoverReplica` fills a storage. No release starts with it. */
export const incompleteCopy: Uint8Array = utf8Encode('incomplete')

export function decodeState(bytes: Uint8Array): StoredState {
  if (bytesEqual(bytes, incompleteCopy)) {
    throw new StorageError(
      'CORRUPT',
      'recoverReplica has not completed this storage; call it again',
    )
  }
  const reader = openVerifiedReader(bytes, "the value of 'state'")
  const state = {
    isDefinedMachine: bytes[0] === definedMachineVersion,
    id: reader.text(),
    clusterId: reader.text(),
    incarnation: reader.number(),
    starts: reader.number(),
    cluster: reader.number(),
    initial: reader.bytes(),
    currentTerm: reader.number(),
    votedFor: reader.text() || null,
    deletingFrom: reader.number(),
    slot: reader.byte(),
  }
  const [lastIndex, lastTerm] = [reader.number(), reader.number()]
  const last = snapshot(lastIndex, lastTerm, reader.bytes(), reader.number(), reader.number())
  const hasLog = reader.byte() === 1
  const optional = reader.remaining > 0 && { replayRecords: reader.bytes() }
  return { ...state, snapshot: lastIndex === 0 ? null : last, hasLog, ...optional }
}

const entryKinds: readonly EntryKind[] = ['noop', 'command', 'session', 'configuration']

/** Encodes consecutive entries. */
export function encodeRecord(entries: readonly Entry[]): Uint8Array {
  clearedWriter()
    .byte(version)
    .number(entries[0]?.index ?? 0)
  for (const { term, kind, command } of entries) {
    writer.number(term).byte(entryKinds.indexOf(kind)).bytes(command)
  }
  return finishWithChecksum()
}

export function decodeRecord(index: number, bytes: Uint8Array): Entry[] {
  const reader = openVerifiedReader(bytes, `record ${index}`)
  if (reader.number() !== index) throw damaged(`record ${index} was stored under another index`)
  const entries: Entry[] = []
  while (reader.remaining > 0) {
    const [term, kind] = [reader.number(), entryKinds[reader.byte()] as EntryKind]
    entries.push(entry(index + entries.length, term, kind, reader.bytes()))
  }
  return entries
}

export function damaged(problem: string): StorageError {
  const remedy = 'test the storage with checkStorage, and replace this member'
  return new StorageError('CORRUPT', `the storage is damaged: ${problem}; ${remedy}`)
}

/**
 * Returns the writer's bytes and `tail` in a buffer of exactly that size, because IndexedDB and
 * `postMessage` copy the whole buffer of an array.
 */
function takeWrittenBytes(tail: Uint8Array): Uint8Array {
  return writer.useAndClear((memory, length) => concatBytes([memory.subarray(0, length), tail]))
}

function finishWithChecksum(): Uint8Array {
  const bytes = takeWrittenBytes(new Uint8Array(4))
  new DataView(bytes.buffer).setUint32(bytes.length - 4, crc32(bytes, 0, bytes.length - 4))
  return bytes
}

function openVerifiedReader(bytes: Uint8Array, what: string): ByteReader {
  const content = bytes.subarray(0, -4)
  if (content.length === 0 || new ByteReader(bytes.subarray(-4)).uint(4) !== crc32(content, 0)) {
    throw damaged(`${what} has a wrong checksum`)
  }
  const reader = new ByteReader(content)
  if (isKnownVersion(reader.byte())) return reader
  throw new StorageError('FORMAT_UNKNOWN', `${what} was written by a later release of Kontiki`)
}

/* Messages. Each has a complete header, because a transport need not have connections. */

/**
 * The kinds of messages. `welcome` answers `hello`: it echoes the payload, or contains the initial
 * configuration if only the responder has a cluster. `superseded` reports that the receiver's
 * storage has since been opened again, usually by a newer process.
 */
const messageKinds = ['raft', 'request', 'response', 'hello', 'welcome', 'superseded'] as const

export interface Envelope
  extends IncarnationClaim,
    MachineKind,
    Pick<StoredState, 'clusterId' | 'cluster' | 'starts'> {
  readonly kind: (typeof messageKinds)[number]
  readonly from: string
  readonly to: string
  /** The receiver's incarnation in the sender's configuration; 0 if there is none. */
  readonly expected: number
  /** The receiver's run ({@link runIdOf}) that the message is meant for; 0 for any run. */
  readonly run: number
  readonly payload: Uint8Array
}

/** Identifies a run: the time from one start of a member to its end. */
export function runIdOf(member: Pick<StoredState, 'incarnation' | 'starts'>): number {
  return member.incarnation + member.starts
}

/** The first byte of a message. It is invalid UTF-8, to detect transports that treat it as text. */
const magic = 0xfb

export function encodeEnvelope(message: Envelope): Uint8Array {
  clearedWriter().byte(magic).byte(versionOf(message))
  writer.byte(messageKinds.indexOf(message.kind)).text(message.from).text(message.to)
  writer.text(message.clusterId).number(message.cluster)
  writer.number(message.incarnation).number(message.starts)
  writer.number(message.committedConfigurationIndex).byte(Number(message.isCurrentMember))
  writer.number(message.expected).number(message.run).number(message.payload.length)
  return takeWrittenBytes(message.payload)
}

/** Returns null unless the bytes are exactly one message. */
export function decodeEnvelope(bytes: Uint8Array): Envelope | null {
  const reader = new ByteReader(bytes)
  const isKnown = reader.byte() === magic && isKnownVersion(reader.byte())
  const kind = isKnown && messageKinds[reader.byte()]
  if (!kind) return null
  const message = {
    kind,
    from: reader.text(),
    to: reader.text(),
    clusterId: reader.text(),
    cluster: reader.number(),
    incarnation: reader.number(),
    starts: reader.number(),
    committedConfigurationIndex: reader.number(),
    isCurrentMember: reader.byte() === 1,
    expected: reader.number(),
    run: reader.number(),
    payload: reader.bytes(),
    isDefinedMachine: bytes[1] === definedMachineVersion,
  }
  return reader.isComplete && Number.isSafeInteger(runIdOf(message)) ? message : null
}
