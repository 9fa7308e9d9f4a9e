/**
 * Other implementations understand the same messages: one with all fields, one made from Listing 1
 * alone, and Debian's `protoc --decode` if it is installed.
 */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  fieldsOf,
  listing1,
  ours,
  textFormat,
  withoutOurs,
} from '../../../../test/harness/reflection.ts'
import { decodeDatagram, encodeMessage } from '../../src/consensus/wire/index.ts'
import { anyMessage } from './arbitrary.ts'
import { golden, toHex, vectors } from './vectors.ts'

const proto = fileURLToPath(new URL('../../proto/', import.meta.url))
const sent = Object.entries(vectors).filter(([, vector]) => vector.encode !== null)

describe.each(sent)('%s', (name, { decoded }) => {
  const bytes = golden(name)

  test('an implementation with all fields reads the same, and would write the same', () => {
    expect(ours.decode(bytes)).toEqual(fieldsOf(decoded))
    expect(toHex(ours.encode(fieldsOf(decoded)))).toBe(toHex(bytes))
  })

  test('an implementation of Listing 1 alone reads everything except Kontiki’s own fields', () => {
    expect(listing1.decode(bytes)).toEqual(withoutOurs(fieldsOf(decoded)))
  })

  test('protoc, or reflection without it, prints it field by field', () => {
    expect(printed(bytes)).toBe(textFormat(fieldsOf(decoded)))
  })
})

/** Listing 1 does not have the other messages. */
const inListing1 = sent.filter(([, { decoded }]) => {
  return Object.keys(withoutOurs(fieldsOf(decoded))).length > 0
})

test.each(inListing1)(
  '%s: what an implementation of Listing 1 writes is read as that',
  (_, vector) => {
    const { decoded, from, to } = vector
    const plain = withoutOurs(fieldsOf(decoded))
    const read = decodeDatagram(listing1.encode(plain), from, to)
    expect(fieldsOf(read)).toEqual(plain)
  },
)

describe('any message', () => {
  test('is read with the same meaning by an implementation with all fields', () => {
    fc.assert(
      fc.property(anyMessage, (message) => {
        const fields = fieldsOf({ kind: 'message', message })
        expect(ours.decode(encodeMessage(message))).toEqual(fields)
      }),
    )
  })

  test('is read by an implementation of Listing 1 alone, except Kontiki’s own fields', () => {
    fc.assert(
      fc.property(anyMessage, (message) => {
        const fields = fieldsOf({ kind: 'message', message })
        expect(listing1.decode(encodeMessage(message))).toEqual(withoutOurs(fields))
      }),
    )
  })
})

const withoutOurFields = sent.filter(([name]) => name.includes('listing1'))

test.each(withoutOurFields)('%s: course/listing1.proto contains all of its fields', (name) => {
  const bytes = golden(name)
  const read = listing1.decode(bytes)
  expect(read).toEqual(ours.decode(bytes))
  expect(toHex(listing1.encode(read))).toBe(toHex(bytes))
})

/** The output of `protoc --decode` for the bytes, or that of reflection without protoc. */
function printed(bytes: Uint8Array): string {
  const protoc = spawnSync('protoc', ['--decode=Raft', `-I${proto}`, 'raft.proto'], {
    input: bytes,
    encoding: 'utf8',
  })
  if (protoc.error !== undefined) return textFormat(ours.decode(bytes))
  expect(protoc.stderr).toBe('')
  return protoc.stdout
}
