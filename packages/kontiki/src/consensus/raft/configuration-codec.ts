/**
 * The binary format of a configuration, as used in log entries of kind `configuration` and in
 * snapshots (§5.1). It is compact, and must stay readable by later versions. Bytes that do not
 * contain a valid configuration are rejected as a whole.
 *
 * Layout:
 * - a version byte: 2 if there are incarnations, otherwise 1
 * - a byte: 1 if the configuration is joint, otherwise 0
 * - the voters, the old voters if it is joint, and the learners: each group is a count and its
 *   names
 * - the addresses: a count, and pairs of name and address
 * - the incarnations, in version 2: a count, and pairs of name and number
 *
 * Counts and lengths of strings take two bytes, incarnations eight, all big-endian. Strings are
 * UTF-8.
 */
import { assert } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { utf8Encode } from '../../base/bytes.ts'
import { type Configuration, configurationProblem, withIncarnations } from './configuration.ts'
import type { ServerId } from './types.ts'

/**
 * The longest encoding. It limits the number of servers and the length of names and addresses. A
 * hundred servers with names and addresses of a hundred bytes take a third of it.
 */
export const configurationBytesMax: number = 64 * 1024 - 1

const version = 1
const versionWithIncarnations = 2

/** Encodes a configuration that fits into `configurationBytesMax`. */
export function encodeConfiguration(configuration: Configuration): Uint8Array {
  const bytes = writeConfiguration(configuration)
  assert(
    bytes.length <= configurationBytesMax,
    'a configuration is at most configurationBytesMax long',
  )
  return bytes
}

/** Whether the configuration can be encoded. Requested names and addresses may have any length. */
export function fitsEncoding(configuration: Configuration): boolean {
  const { voters, votersOld, learners, addresses, incarnations = new Map() } = configuration
  const ids = [...voters, ...(votersOld ?? []), ...learners, ...incarnations.keys()]
  // An incarnation takes as many bytes as a string of six characters.
  const texts = [...ids, ...[...addresses].flat(), ...[...incarnations].map(() => '000000')]
  // Reject far too long strings without encoding them: each character takes at least one byte.
  const least = texts.reduce((sum, text) => sum + text.length + 2, 0)
  return least <= configurationBytesMax && encodedBytesMax(texts) <= configurationBytesMax
}

/** Returns an upper bound of the encoded size: the strings, and 12 bytes of header and counts. */
function encodedBytesMax(texts: readonly string[]): number {
  return texts.reduce((sum, text) => sum + 2 + utf8Encode(text).length, 12)
}

function writeConfiguration(configuration: Configuration): Uint8Array {
  const { voters, votersOld, learners, addresses, incarnations = new Map() } = configuration
  const writer = new ByteWriter()
  writer.byte(incarnations.size === 0 ? version : versionWithIncarnations)
  writer.byte(votersOld === null ? 0 : 1)
  for (const group of votersOld === null ? [voters, learners] : [voters, votersOld, learners]) {
    writer.uint(group.length, 2)
    for (const id of group) writeText(writer, id)
  }
  writer.uint(addresses.size, 2)
  for (const [id, address] of addresses) {
    writeText(writer, id)
    writeText(writer, address)
  }
  if (incarnations.size > 0) writer.uint(incarnations.size, 2)
  for (const [id, incarnation] of incarnations) {
    writeText(writer, id)
    writer.uint(incarnation, 8)
  }
  return writer.finish()
}

function writeText(writer: ByteWriter, text: string): void {
  const encoded = utf8Encode(text)
  writer.uint(encoded.length, 2).raw(encoded)
}

/** Decodes a configuration; null if the bytes do not contain a valid one. */
export function decodeConfiguration(bytes: Uint8Array): Configuration | null {
  if (bytes.length > configurationBytesMax) return null
  const reader = new ByteReader(bytes)
  const written = reader.byte()
  if (written !== version && written !== versionWithIncarnations) return null
  const joint = reader.byte()
  if (joint !== 0 && joint !== 1) return null
  const voters = readGroup(reader)
  const votersOld = joint === 1 ? readGroup(reader) : null
  const learners = readGroup(reader)
  const addresses = readPairs(reader, readText)
  const incarnations =
    written === version
      ? new Map<ServerId, number>()
      : readPairs(reader, (incarnation) => incarnation.uint(8))
  if (!reader.isComplete) return null
  // Version 2 must have incarnations, so that each configuration has only one encoding.
  if ((incarnations.size === 0) !== (written === version)) return null
  const parts = { voters, votersOld, learners, addresses }
  const configuration: Configuration = { ...parts, ...withIncarnations(incarnations) }
  return configurationProblem(configuration) === null ? configuration : null
}

function readText(reader: ByteReader): string {
  return reader.text(reader.uint(2))
}

function readGroup(reader: ByteReader): ServerId[] {
  const ids: ServerId[] = []
  for (let left = reader.uint(2); left > 0 && !reader.hasFailed; left--) ids.push(readText(reader))
  return ids
}

/** Reads a count, and as many names with their values. No name may occur twice. */
function readPairs<Value>(
  reader: ByteReader,
  read: (reader: ByteReader) => Value,
): Map<ServerId, Value> {
  const pairs = new Map<ServerId, Value>()
  const count = reader.uint(2)
  for (let left = count; left > 0 && !reader.hasFailed; left--) {
    pairs.set(readText(reader), read(reader))
  }
  if (pairs.size !== count) reader.fail()
  return pairs
}
