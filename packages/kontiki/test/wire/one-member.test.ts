/**
 * The decoder that remembers the member of a message gives the same result as the generated code:
 * the last of several members counts, and a repeated member is merged.
 */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import * as generated from '../../src/consensus/wire/generated/raft.js'
import {
  encodeClientMessage,
  encodeCommand,
  encodeMessage,
} from '../../src/consensus/wire/index.ts'
import { readOneMember, StrictReader } from '../../src/consensus/wire/protobuf-reader.ts'
import { anyMessage } from './arbitrary.ts'
import { anyClientMessage } from './client-vectors.ts'

const anyCommand = fc.constantFrom('a', 'bc').map((text) => encodeCommand(Buffer.from(text), 3))
const anyPart = fc.oneof(
  anyMessage.map(encodeMessage),
  anyClientMessage.map(encodeClientMessage),
  anyCommand,
)

/** The members that are present, as plain objects. A removed one may be null or missing. */
function membersOf(raft: generated.Raft): unknown {
  const fields = Object.entries(raft).filter(([name]) => name !== 'memberRead')
  return JSON.parse(
    JSON.stringify(Object.fromEntries(fields.filter(([, value]) => value !== null))),
  )
}

test('the last of several members counts, as in the generated code', () => {
  fc.assert(
    fc.property(fc.array(anyPart, { minLength: 1, maxLength: 4 }), (parts) => {
      const bytes = Buffer.concat(parts)
      const read = readOneMember(new StrictReader(bytes))
      expect(membersOf(read)).toEqual(membersOf(generated.Raft.decode(new StrictReader(bytes))))
    }),
    { numRuns: 100 },
  )
})

test('a repeated member is merged, unless another was in between', () => {
  const vote = (fields: object) =>
    generated.Raft.encode({ RequestVoteRequest: fields }).finish() as Uint8Array
  const read = (...parts: Uint8Array[]) => {
    return readOneMember(new StrictReader(Buffer.concat(parts))).RequestVoteRequest
  }
  const [first, second] = [vote({ Term: 7, LastLogIndex: 5 }), vote({ Term: 8 })]
  expect(read(first, second)).toMatchObject({ Term: 8, LastLogIndex: 5 })
  const between = read(first, encodeCommand(Buffer.from('x'), 0), second)
  expect(between).toMatchObject({ Term: 8 })
  expect(Object.keys(between ?? {})).toEqual(['Term'])
})
