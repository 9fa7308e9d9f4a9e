/** Reads a protobuf message without its definition, so that unknown fields can be detected. */

import { ByteReader } from 'kontiki/internal/base/byte-reader.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { isBytes } from 'kontiki/internal/base/realms.js'

/** The fields of a message by their numbers. A missing field is 0 or empty. */
export class Fields {
  /** False if the bytes are not a message. */
  readonly isValid: boolean
  readonly #values: (readonly [number, bigint | Uint8Array])[] = []

  constructor(bytes: Uint8Array) {
    const reader = new ByteReader(bytes)
    while (reader.remaining > 0) {
      const tag = reader.number()
      // etcd's files use only the wire types varint (0) and length-delimited (2).
      if (tag % 8 === 0) this.#values.push([tag / 8, readInteger(reader)])
      else if (tag % 8 === 2) this.#values.push([(tag - 2) / 8, reader.bytes()])
      else reader.fail()
    }
    this.isValid = !reader.hasFailed
  }

  /** The numbers of the fields that are present. */
  get present(): number[] {
    return this.#values.map(([field]) => field)
  }

  ids(field: number): bigint[] {
    return this.#values.flatMap(([at, one]) => (at === field && typeof one === 'bigint' ? one : []))
  }

  id(field: number): bigint {
    const value = this.#find(field)
    return typeof value === 'bigint' ? value : 0n
  }

  number(field: number): number {
    return Number(this.id(field))
  }

  bytes(field: number): Uint8Array {
    const value = this.#find(field)
    return isBytes(value) ? value : noBytes
  }

  message(field: number): Fields {
    return new Fields(this.bytes(field))
  }

  #find(field: number): bigint | Uint8Array | undefined {
    return this.#values.findLast(([at]) => at === field)?.[1]
  }
}

function readInteger(reader: ByteReader): bigint {
  let value = 0n
  for (let shift = 0n; shift < 70n; shift += 7n) {
    const byte = reader.byte()
    value |= BigInt(byte & 0x7f) << shift
    if (byte < 0x80) return value
  }
  return BigInt(reader.fail())
}
