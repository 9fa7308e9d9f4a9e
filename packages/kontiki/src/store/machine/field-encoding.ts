/** The bytes of the fields that the store's requests, results and snapshots share. */
import type { ByteReader } from '../../base/byte-reader.ts'
import type { ByteWriter } from '../../base/byte-writer.ts'
import type { HistoryPosition, KeyRange, KeyValue } from './requests.ts'

export const formatVersion = 1

/** Reads a count, and then that many items. `read` may return null only if decoding has failed. */
export function readList<Item>(reader: ByteReader, read: () => Item | null): Item[] {
  const items: Item[] = []
  for (let count = reader.number(); count > 0 && !reader.hasFailed; count--) {
    items.push(read() as Item)
  }
  return items
}

export function writeSigned(writer: ByteWriter, integer: number): void {
  writeFlag(writer, integer < 0)
  writer.number(Math.abs(integer))
}

export function readSigned(reader: ByteReader): number {
  const isNegative = readFlag(reader)
  const size = reader.number()
  if (isNegative && size === 0) reader.fail()
  return isNegative ? -size : size
}

const keyRangeCodes = { key: 0, below: 1, toTheLast: 2 } as const

export function writeKeys(writer: ByteWriter, keys: KeyRange): void {
  if (keys.kind === 'key') writer.byte(keyRangeCodes.key).bytes(keys.key)
  else if (keys.end === null) writer.byte(keyRangeCodes.toTheLast).bytes(keys.first)
  else writer.byte(keyRangeCodes.below).bytes(keys.first).bytes(keys.end)
}

export function readKeys(reader: ByteReader): KeyRange {
  const code = reader.byte()
  const first = reader.bytes()
  switch (code) {
    case keyRangeCodes.key:
      return { kind: 'key', key: first }
    case keyRangeCodes.toTheLast:
      return { kind: 'range', first, end: null }
    case keyRangeCodes.below:
      return { kind: 'range', first, end: reader.bytes() }
    default:
      reader.fail()
      return { kind: 'key', key: first }
  }
}

export function writeFlag(writer: ByteWriter, flag: boolean): void {
  writer.byte(flag ? 1 : 0)
}

export function readFlag(reader: ByteReader): boolean {
  const byte = reader.byte()
  if (byte > 1) reader.fail()
  return byte === 1
}

/** Writes an integer, or null. */
export function writeNullable(writer: ByteWriter, value: number | null): void {
  writer.number(value === null ? 0 : value + 1)
}

export function readNullable(reader: ByteReader): number | null {
  const value = reader.number()
  return value === 0 ? null : value - 1
}

/** Reads a name, which is encoded as its position in a list. */
export function readName<Name>(reader: ByteReader, names: readonly Name[]): Name {
  const name = names[reader.byte()]
  if (name === undefined) reader.fail()
  return name ?? (names[0] as Name)
}

/** Writes a lease id as two 32-bit halves, because a client can choose any 64-bit id. */
export function writeLeaseId(writer: ByteWriter, leaseId: bigint): ByteWriter {
  if (leaseId === 0n) return writer.byte(0).byte(0)
  const bits = BigInt.asUintN(64, leaseId)
  return writer.number(Number(bits >> 32n)).number(Number(bits & 0xffff_ffffn))
}

export function readLeaseId(reader: ByteReader): bigint {
  const high = reader.number()
  const low = reader.number()
  if (high > 0xffff_ffff || low > 0xffff_ffff) reader.fail()
  return high === 0 && low === 0 ? 0n : BigInt.asIntN(64, (BigInt(high) << 32n) | BigInt(low))
}

export function writeUrls(writer: ByteWriter, serverId: string, urls: readonly string[]): void {
  writer.text(serverId).number(urls.length)
  for (const url of urls) writer.text(url)
}

export function readUrls(reader: ByteReader): [string, string[]] {
  return [reader.text(), readList(reader, () => reader.text())]
}

/** Writes a key with its value and revisions. In a snapshot, the entry can be a deletion. */
export function writeEntry(writer: ByteWriter, entry: KeyValue): void {
  writer.number(entry.modRevision).number(entry.createRevision).number(entry.version)
  writeLeaseId(writer, entry.leaseId)
  writer.bytes(entry.key).bytes(entry.value)
}

export function readEntry(reader: ByteReader): KeyValue {
  return {
    modRevision: reader.number(),
    createRevision: reader.number(),
    version: reader.number(),
    leaseId: readLeaseId(reader),
    key: reader.bytes(),
    value: reader.bytes(),
  }
}

export function readPosition(reader: ByteReader): HistoryPosition {
  return { revision: reader.number(), skip: reader.number() }
}
