/**
 * Control frames of TCP connections: a server's hello names itself and the server it wants to
 * reach, and the answer is a welcome or a refusal. Ping and pong test the connection. A client
 * needs none of them. docs/internals/wire.md describes them byte by byte.
 */
import { assert } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { utf8Encode } from '../../base/bytes.ts'
import { nameBytesMax } from '../../base/server-address.ts'
import { protocolVersion } from '../../base/versions.ts'
import {
  type Hello,
  type Lane,
  noBoot,
  type Refusal,
  type RefusalCode,
  refusalCodes,
  type ServerIdentity,
  type Standing,
  type Welcome,
} from '../../consensus/ports/index.ts'

/** A frame of the transport itself. */
export type ControlFrame =
  | Hello
  | Welcome
  | Refusal
  | { readonly kind: 'ping' }
  | { readonly kind: 'pong' }

/** The kinds of control frames. The index is the first byte of the frame. */
const controlFrameKinds = ['', 'ping', 'pong', 'hello', 'welcome', 'refusal'] as const

/** The two kinds of connections between servers. The index is the code in a hello. */
const lanes: readonly Lane[] = ['normal', 'bulk']

/** A server's stages of membership. The index is the code on the wire. */
const membershipStages: readonly Standing[] = ['member', 'founding', 'joining']

/** The flag bits of an identity. Releases too old for a migrated log reject `migratedFlag`. */
const [memberFlag, migratedFlag] = [1, 2]

/** The fields of a boot record, in their order on the wire. */
const bootFields = ['start', 'startId', 'term', 'lastIndex', 'rebuildTerm'] as const

export const ping: Uint8Array = Uint8Array.of(controlFrameKinds.indexOf('ping'))
export const pong: Uint8Array = Uint8Array.of(controlFrameKinds.indexOf('pong'))

export function encodeHello({ lane, from, address, to, toIncarnation }: Hello): Uint8Array {
  const writer = new ByteWriter().byte(controlFrameKinds.indexOf('hello')).byte(protocolVersion)
  writeIdentity(writer.byte(lanes.indexOf(lane)), from)
  return writeName(writeName(writer, address), to).uint(toIncarnation, 8).finish()
}

export function encodeWelcome(identity: ServerIdentity): Uint8Array {
  const writer = new ByteWriter().byte(controlFrameKinds.indexOf('welcome')).byte(protocolVersion)
  return writeName(writeIdentity(writer, identity), identity.joinToken ?? '').finish()
}

/** Encodes a refusal. `text` is truncated to 255 bytes of UTF-8, between two characters. */
export function encodeRefusal(code: RefusalCode, text: string): Uint8Array {
  const whole = utf8Encode(text)
  const said = whole.subarray(0, truncatedLength(whole))
  const writer = new ByteWriter()
    .byte(controlFrameKinds.indexOf('refusal'))
    .byte(refusalCodes.indexOf(code))
  return writer.byte(said.length).raw(said).finish()
}

/**
 * Returns the length of the truncated text. It never cuts a character: continuation bytes of UTF-8
 * are recognized by their two highest bits.
 */
function truncatedLength(bytes: Uint8Array): number {
  let end = Math.min(bytes.length, nameBytesMax)
  while (end < bytes.length && ((bytes[end] ?? 0) & 0xc0) === 0x80) end -= 1
  return end
}

/** Decodes a control frame. Returns null if it is invalid or of an unknown kind. */
export function decodeControlFrame(bytes: Uint8Array): ControlFrame | null {
  const reader = new ByteReader(bytes)
  const frame = decode(reader)
  return reader.isComplete ? frame : null
}

function decode(reader: ByteReader): ControlFrame | null {
  const kind = controlFrameKinds[reader.byte()] ?? ''
  switch (kind) {
    case '':
      return null
    case 'ping':
    case 'pong':
      return { kind }
    case 'hello': {
      const version = reader.byte()
      if (version !== protocolVersion) return readOtherVersionHello(reader, version)
      const lane = lanes[reader.byte()]
      const [from, address] = [readIdentity(reader), readName(reader)]
      const [to, toIncarnation] = [readName(reader), reader.uint(8)]
      return lane === undefined ? null : { kind, lane, from, address, to, toIncarnation }
    }
    case 'welcome': {
      if (reader.byte() !== protocolVersion) return null
      const [identity, joinToken] = [readIdentity(reader), readName(reader)]
      return { kind, identity: joinToken === '' ? identity : { ...identity, joinToken } }
    }
    case 'refusal': {
      const code = refusalCodes[reader.byte()]
      const text = readName(reader)
      return code === undefined ? null : { kind, code, text }
    }
  }
}

/** Reads a hello of another protocol version: only its beginning, which all versions share. */
function readOtherVersionHello(reader: ByteReader, otherVersion: number): Hello {
  const [_lane, clusterId, serverId] = [reader.byte(), readName(reader), readName(reader)]
  reader.bytes(reader.remaining)
  const from: ServerIdentity = {
    ...{ clusterId, serverId, incarnation: 0, standing: 'member' },
    ...{ committedConfigurationIndex: 0, isCurrentMember: false, boot: noBoot },
  }
  return {
    kind: 'hello',
    lane: 'normal',
    from,
    address: '',
    to: '',
    toIncarnation: 0,
    otherVersion,
  }
}

function writeIdentity(writer: ByteWriter, identity: ServerIdentity): ByteWriter {
  const {
    clusterId,
    serverId,
    incarnation,
    standing,
    committedConfigurationIndex,
    isCurrentMember,
    boot,
  } = identity
  writeName(writeName(writer, clusterId), serverId).uint(incarnation, 8)
  writer.byte(membershipStages.indexOf(standing))
  if (standing === 'founding') writeName(writer, identity.founders ?? '')
  const flags = (isCurrentMember ? memberFlag : 0) | (identity.isMigrated ? migratedFlag : 0)
  writer.uint(committedConfigurationIndex, 8).byte(flags)
  for (const field of bootFields) writer.uint(boot[field], 8)
  return writer
}

function writeName(writer: ByteWriter, name: string): ByteWriter {
  const bytes = utf8Encode(name)
  assert(bytes.length <= nameBytesMax, 'a name in a hello has 255 bytes at most')
  return writer.byte(bytes.length).raw(bytes)
}

function readIdentity(reader: ByteReader): ServerIdentity {
  const [clusterId, serverId, incarnation] = [readName(reader), readName(reader), reader.uint(8)]
  const standing = membershipStages[reader.byte()]
  const founders = standing === 'founding' ? readName(reader) : ''
  const committedConfigurationIndex = reader.uint(8)
  const flags = reader.byte()
  if (standing === undefined || flags > (memberFlag | migratedFlag)) reader.fail()
  const boot = { ...noBoot }
  for (const field of bootFields) boot[field] = reader.uint(8)
  return {
    clusterId,
    serverId,
    incarnation,
    standing: standing ?? 'member',
    ...(founders === '' ? {} : { founders }),
    committedConfigurationIndex,
    isCurrentMember: (flags & memberFlag) !== 0,
    ...((flags & migratedFlag) === 0 ? {} : { isMigrated: true }),
    boot,
  }
}

/**
 * Reads a name or text. Control characters are invalid: names are logged, and could forge log
 * lines.
 */
function readName(reader: ByteReader): string {
  const name = reader.text(reader.byte())
  if (/\p{Cc}/u.test(name)) reader.fail()
  return name
}
