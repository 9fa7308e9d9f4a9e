/**
 * UTF-8 compared with the platform's implementation, for text, random bytes and typical mistakes of
 * decoders.
 */
import { execFileSync } from 'node:child_process'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { bytesEqual, noBytes, utf8Decode, utf8Encode, utf8Length } from '../../src/base/bytes.ts'

/** The platform's result: the text, or null for bytes that are not UTF-8. */
function platformDecode(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    return null
  }
}

const platformEncode = (text: string): Uint8Array => new TextEncoder().encode(text)

describe('encoding', () => {
  test('gives the same as TextEncoder for all of Unicode', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'binary', maxLength: 40 }), (text) => {
        expect([...utf8Encode(text)]).toEqual([...platformEncode(text)])
        expect(utf8Length(text)).toBe(platformEncode(text).length)
      }),
      { numRuns: 100 },
    )
  })

  test('replaces lone surrogates by U+FFFD, too', () => {
    const unit = fc.integer({ min: 0xd7f0, max: 0xe00f })
    const text = fc.array(unit, { maxLength: 10 }).map((units) => String.fromCharCode(...units))
    fc.assert(
      fc.property(text, (given) => {
        expect([...utf8Encode(given)]).toEqual([...platformEncode(given)])
      }),
      { numRuns: 100 },
    )
  })

  test('is correct at the limits of each length', () => {
    for (const codePoint of [0, 0x7f, 0x80, 0x7ff, 0x800, 0xffff, 0x10000, 0x10ffff]) {
      const text = String.fromCodePoint(codePoint)
      expect([...utf8Encode(text)]).toEqual([...platformEncode(text)])
      expect(utf8Decode(utf8Encode(text))).toBe(text)
    }
  })

  test('returns bytes without unused memory behind them', () => {
    const bytes = utf8Encode('ö')
    expect(bytes.buffer.byteLength).toBe(2)
  })
})

describe('decoding', () => {
  test('returns what was encoded', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'grapheme' }), (text) => {
        expect(utf8Decode(utf8Encode(text))).toBe(text)
      }),
    )
  })

  test('gives the same as a fatal TextDecoder for random bytes', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 12 }), (bytes) => {
        expect(utf8Decode(bytes)).toBe(platformDecode(bytes))
      }),
      { numRuns: 600 },
    )
  })

  test('gives the same for bytes that are nearly UTF-8', () => {
    // Mostly first and continuation bytes at the limits of what is allowed.
    const critical = fc.constantFrom(
      ...[0x00, 0x41, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc2, 0xdf],
      ...[0xe0, 0xe1, 0xec, 0xed, 0xee, 0xef, 0xf0, 0xf1, 0xf3, 0xf4, 0xf5, 0xf8, 0xff],
    )
    fc.assert(
      fc.property(fc.array(critical, { maxLength: 8 }), (given) => {
        const bytes = Uint8Array.from(given)
        expect(utf8Decode(bytes)).toBe(platformDecode(bytes))
      }),
      { numRuns: 1000 },
    )
  })

  test('gives the same for every pair of a first byte and another', () => {
    for (let first = 0x80; first <= 0xff; first++) {
      for (let second = 0; second <= 0xff; second++) {
        for (const rest of [[], [0x80], [0x80, 0x80]]) {
          const bytes = Uint8Array.from([first, second, ...rest])
          if (utf8Decode(bytes) !== platformDecode(bytes)) {
            expect([[...bytes], utf8Decode(bytes)]).toEqual([[...bytes], platformDecode(bytes)])
          }
        }
      }
    }
  })

  test('keeps a byte order mark, which is a character like any other', () => {
    expect(utf8Decode(Uint8Array.from([0xef, 0xbb, 0xbf]))).toBe('\ufeff')
  })

  test('of no bytes returns the empty text', () => {
    expect(utf8Decode(noBytes)).toBe('')
  })
})

test('bytes are equal if each byte is equal', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 6 }), fc.uint8Array({ maxLength: 6 }), (a, b) => {
      expect(bytesEqual(a, a.slice())).toBe(true)
      expect(bytesEqual(a, b)).toBe(Buffer.compare(a, b) === 0)
    }),
    { numRuns: 100 },
  )
  expect(bytesEqual(Uint8Array.from([1]), Uint8Array.from([1, 0]))).toBe(false)
})

test('optimized code does not complete a character that a slice has cut', () => {
  const code = `
    import { utf8Encode } from '${new URL('../../dist/base/bytes.js', import.meta.url)}'
    const lengths = new Set()
    for (let round = 0; round < 20_000; round++) {
      lengths.add(utf8Encode(('é😀'.repeat(10) + '😀').slice(0, -1)).length)
    }
    process.stdout.write([...lengths].join())`
  // Without its last tier, V8 keeps the code of Maglev.
  const args = ['--no-turbofan', '--input-type=module', '--eval', code]
  expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).toBe('63')
})
