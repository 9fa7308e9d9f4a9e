/**
 * AppendEntries is encoded and decoded by hand: to the same bytes as by the generated code, and to
 * the same message or refusal.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { fieldsOf, ours } from '../../../../test/harness/reflection.ts'
import { appendEntriesRequest, type Entry, entry } from '../../src/consensus/raft/index.ts'
import { readAppendEntries } from '../../src/consensus/wire/fast-append-entries.ts'
import { decodeDatagram, encodeMessage, MessageEncoder } from '../../src/consensus/wire/index.ts'
import { decodeRaft, readRaft } from '../../src/consensus/wire/raft-codec.ts'
import { anyAppendEntriesRequest } from './arbitrary.ts'
import { peer, text, us } from './vectors.ts'

/** The result of the generated code for the bytes. */
function decodeGenerated(bytes: Uint8Array): ReturnType<typeof decodeDatagram> {
  const raft = readRaft(bytes)
  return typeof raft === 'string' ? { kind: 'invalid', reason: raft } : decodeRaft(raft, us, peer)
}

describe('AppendEntries by hand', () => {
  test('is encoded like by the generated code', () => {
    fc.assert(
      fc.property(anyAppendEntriesRequest, (message) => {
        const expected = ours.encode(fieldsOf({ kind: 'message', message }))
        expect(Buffer.from(encodeMessage(message)).equals(Buffer.from(expected))).toBe(true)
      }),
      { numRuns: 200 },
    )
  })

  test('is decoded like by the generated code, and by hand', () => {
    fc.assert(
      fc.property(anyAppendEntriesRequest, (message) => {
        const bytes = encodeMessage(message)
        expect(readAppendEntries(bytes, us, peer)).toEqual(message)
        expect(decodeGenerated(bytes)).toEqual({ kind: 'message', message })
      }),
    )
  })

  test('is refused like by the generated code if no server would send it', () => {
    const change = fc.tuple(fc.nat(), fc.constantFrom('flip', 'cut', 'insert', 'drop'), fc.nat(255))
    fc.assert(
      fc.property(
        anyAppendEntriesRequest,
        fc.array(change, { minLength: 1, maxLength: 3 }),
        (message, changes) => {
          let bytes = encodeMessage(message)
          for (const [place, kind, value] of changes) bytes = changed(bytes, place, kind, value)
          expect(decodeDatagram(bytes, us, peer)).toEqual(decodeGenerated(bytes))
        },
      ),
      { numRuns: 600 },
    )
  })

  test('in other valid forms of proto3 is decoded by the generated code', () => {
    // The same fields in another order, as proto3 permits: LeaderCommit before Term.
    const bytes = Uint8Array.of(0x0a, 4, 0x20, 0, 0x08, 7)
    expect(readAppendEntries(bytes, us, peer)).toBeNull()
    expect(decodeDatagram(bytes, us, peer)).toMatchObject({ message: { term: 7, entries: [] } })
  })

  test.each([
    [0, true],
    [60_000, false],
  ])('followed by %i other bytes keeps their memory: %s', (others, isKept) => {
    const entries = [entry(1, 1, 'session', new Uint8Array(2000).fill(7))]
    const bytes = encodeMessage(appendEntriesRequest(us, peer, 1, 0, 0, entries, 0, 1))
    const chunk = Uint8Array.from([0, ...bytes, ...new Uint8Array(others)])
    const read = readAppendEntries(chunk.subarray(1, 1 + bytes.length), us, peer)?.entries
    expect(read).toEqual(entries)
    expect(read?.[0]?.command.buffer === chunk.buffer).toBe(isKept)
  })

  test('of several messages in a row is encoded like that of each alone', () => {
    const log = (term: number, length: number): Entry[] =>
      Array.from({ length }, (_, i) => entry(i + 1, term, 'session', text(`${term}-${i}`)))
    const [ours, theirs] = [log(1, 9), log(2, 9)]
    const encoder = new MessageEncoder()
    const from = (entries: Entry[], first: number, last: number) =>
      appendEntriesRequest(us, peer, 2, first - 1, 1, entries.slice(first - 1, last), 0, 1)
    const messages = [
      from(ours, 2, 9),
      from(ours, 2, 9),
      from(ours, 2, 8),
      from(ours, 3, 9),
      from([...ours.slice(0, 4), ...theirs.slice(4)], 2, 9),
      from(ours, 2, 2),
      appendEntriesRequest(us, peer, 2, 1, 1, [], 0, 1),
      from(ours, 2, 2),
    ]
    for (const message of messages) expect(encoder.encode(message)).toEqual(encodeMessage(message))
  })
})

function changed(bytes: Uint8Array, place: number, kind: string, value: number): Uint8Array {
  const at = bytes.length === 0 ? 0 : place % bytes.length
  const [before, after] = [bytes.subarray(0, at), bytes.subarray(at)]
  switch (kind) {
    case 'flip':
      return Uint8Array.of(...before, (after[0] ?? 0) ^ value, ...after.subarray(1))
    case 'cut':
      return before
    case 'insert':
      return Uint8Array.of(...before, value, ...after)
    default:
      return Uint8Array.of(...before, ...after.subarray(1))
  }
}
