/** Messages are decoded as they were encoded, and have the length that the core assumes. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { AssertionError } from '../../src/base/assert.ts'
import {
  appendEntriesAccepted,
  appendEntriesRequest,
  entry,
} from '../../src/consensus/raft/index.ts'
import {
  appendEntriesOverheadMax,
  commandNameBytesMax,
  decodeDatagram,
  encodeCommand,
  encodeMessage,
  isText,
  sizeOfEntry,
} from '../../src/consensus/wire/index.ts'
import { anyAppendEntriesRequest, anyCommand, anyMessage } from './arbitrary.ts'
import { peer, text, us } from './vectors.ts'

const largest = Number.MAX_SAFE_INTEGER

describe('round trip', () => {
  test('returns any message unchanged', () => {
    fc.assert(
      fc.property(anyMessage, (message) => {
        const decoded = decodeDatagram(encodeMessage(message), message.from, message.to)
        expect(decoded).toEqual({ kind: 'message', message })
      }),
      { numRuns: 200 },
    )
  })

  test("returns a follower's condition and durable index, which earlier releases omit", () => {
    const accepted = appendEntriesAccepted({ from: peer, to: us, requestId: 7 }, 2, 0)
    const earlier = { ...accepted, condition: { lastApplied: 3, isImpaired: false } }
    for (const message of [earlier, { ...earlier, durableIndex: 5 }]) {
      const decoded = decodeDatagram(encodeMessage(message), us, peer)
      expect(decoded).toEqual({ kind: 'message', message })
    }
  })

  test('returns any command that is text unchanged', () => {
    fc.assert(
      fc.property(anyCommand.filter(isText), fc.nat(), (command, hops) => {
        const decoded = decodeDatagram(encodeCommand(command, hops), null, us)
        expect(decoded).toEqual({ kind: 'command', command, hops })
      }),
    )
  })

  test('keeps no reference to the received datagram', () => {
    for (const command of [text('insert'), Uint8Array.of(0xff, 0xfe)]) {
      const entries = [entry(1, 1, 'command', command)]
      // A socket returns a Buffer, whose slices are views.
      const bytes = Buffer.from(
        encodeMessage(appendEntriesRequest(us, peer, 1, 0, 0, entries, 0, 1)),
      )
      const decoded = decodeDatagram(bytes, us, peer)
      bytes.fill(0)
      expect(decoded).toMatchObject({ message: { entries: [{ command }] } })
    }
  })

  test('takes the sender from the transport, not from the message', () => {
    const bytes = encodeMessage(appendEntriesRequest(us, peer, 1, 0, 0, [], 0, 1))
    expect(decodeDatagram(bytes, 'server2:2000', peer)).toMatchObject({
      message: { from: 'server2:2000', to: peer },
    })
  })
})

describe('an answer to a request without an id', () => {
  test('contains only the fields of Listing 1', () => {
    const bare = {
      kind: 'appendEntriesResponse',
      from: us,
      to: peer,
      term: 3,
      success: true,
    } as const
    const more = { matchIndex: 9, hintIndex: 0, hintTerm: 0, diskIsFull: true }
    const answer = { ...bare, requestId: 0, ...more }
    expect(encodeMessage(answer)).toEqual(Uint8Array.of(0x12, 4, 8, 3, 0x20, 1))
  })
})

describe('a message that must not be sent', () => {
  test('is a forwarded command that is empty or not text', () => {
    expect(() => encodeCommand(text(''), 0)).toThrow(AssertionError)
    expect(() => encodeCommand(Uint8Array.of(0x80), 0)).toThrow(AssertionError)
    expect(() => encodeCommand(text('x'), 2 ** 32)).toThrow(AssertionError)
  })

  test('is one that contradicts itself', () => {
    const gap = [entry(3, 1, 'noop', text(''))]
    expect(() => encodeMessage(appendEntriesRequest(us, peer, 1, 1, 1, gap, 0, 1))).toThrow(
      AssertionError,
    )
    expect(() => encodeMessage(appendEntriesRequest(us, peer, 0, 0, 0, [], 0, 1))).toThrow(
      AssertionError,
    )
    const past = [entry(largest + 1, 1, 'noop', text(''))]
    expect(() => encodeMessage(appendEntriesRequest(us, peer, 1, largest, 1, past, 0, 1))).toThrow(
      AssertionError,
    )
  })
})

describe('sizes', () => {
  test('sizeOfEntry is exact', () => {
    fc.assert(
      fc.property(anyAppendEntriesRequest, (request) => {
        const bare = appendEntriesRequest(
          us,
          peer,
          request.term,
          request.prevLogIndex,
          request.prevLogTerm,
          [],
          request.leaderCommit,
          request.requestId,
          request.isAnnouncement,
          request.offer,
        )
        const entriesBytes = request.entries.reduce((sum, one) => sum + sizeOfEntry(one), 0)
        const wrapper = (bytes: Uint8Array): number => (bytes.length > 129 ? 3 : 2)
        const withEntries = encodeMessage(request)
        const without = encodeMessage(bare)
        expect(withEntries.length - wrapper(withEntries)).toBe(
          without.length - wrapper(without) + entriesBytes,
        )
      }),
      { numRuns: 200 },
    )
  })

  test('isText accepts the first and the last character of each length, but no part of one', () => {
    for (const character of '\u0080\u07ff\u0800\uffff\u{10000}\u{10ffff}') {
      const command = new TextEncoder().encode(`a${character}`)
      expect(isText(command)).toBe(true)
      expect(isText(command.subarray(0, -1))).toBe(false)
    }
  })

  test('isText agrees with the platform', () => {
    const platform = new TextDecoder('utf-8', { fatal: true })
    fc.assert(
      fc.property(anyCommand, (command) => {
        let decodes = command.length > 0
        try {
          platform.decode(command)
        } catch {
          decodes = false
        }
        expect(isText(command)).toBe(decodes)
      }),
      { numRuns: 200 },
    )
  })

  test('appendEntriesOverheadMax is reached, and never exceeded', () => {
    // Only a length of three bytes reaches it, so the largest possible datagram is filled.
    const overhead = appendEntriesOverheadMax(us)
    const around = sizeOfEntry(entry(largest, largest, 'command', new Uint8Array(50_000).fill(97)))
    const command = new Uint8Array(50_000 + 65_507 - overhead - around).fill(97)
    const entries = [entry(largest, largest, 'command', command)]
    const worst = appendEntriesRequest(
      us,
      peer,
      largest,
      largest - 1,
      largest,
      entries,
      largest,
      largest,
    )
    expect(encodeMessage(worst).length).toBe(65_507)
    fc.assert(
      fc.property(anyAppendEntriesRequest, (request) => {
        const entriesBytes = request.entries.reduce((sum, one) => sum + sizeOfEntry(one), 0)
        // No offer is sent in a datagram. A heartbeat can have more fields, but fills no datagram.
        fc.pre(request.offer === undefined && request.entries.length > 0)
        expect(encodeMessage(request).length).toBeLessThanOrEqual(overhead + entriesBytes)
      }),
    )
  })

  test.each([1372, 512, 65_507])('a command of maximum length fits into %i bytes', (limit) => {
    const ids = [us, 'a-server-with-a-long-name.example.org:65535', peer]
    const length = commandNameBytesMax(limit, ids)
    for (const leader of ids) {
      for (const byte of [0x61, 0xff]) {
        const command = new Uint8Array(length).fill(byte)
        const entries = [entry(largest, largest, 'command', command)]
        const request = appendEntriesRequest(
          leader,
          us,
          largest,
          largest - 1,
          largest,
          entries,
          largest,
          largest,
        )
        expect(encodeMessage(request).length).toBeLessThanOrEqual(limit)
      }
    }
    // Little room is wasted: only a few bytes are left with the longest name and the largest
    // numbers.
    const worst = appendEntriesRequest(
      ids[1] as string,
      us,
      largest,
      largest - 1,
      largest,
      [entry(largest, largest, 'command', new Uint8Array(length).fill(0xff))],
      largest,
      largest,
    )
    expect(encodeMessage(worst).length).toBeGreaterThanOrEqual(limit - 4)
  })

  test('a datagram without room for a command has room for 0 bytes', () => {
    expect(commandNameBytesMax(40, [us])).toBe(0)
  })
})
