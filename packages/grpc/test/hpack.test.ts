/** HPACK: the examples of RFC 7541, Appendix C, every Huffman code, and malformed blocks. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { ConnectionError } from '../src/frames.ts'
import { codeLengths, HeaderDecoder, HeaderEncoder, literalField } from '../src/hpack.ts'

function decoder(listBytesMax = 16_384): (hex: string) => string[] | null {
  const headers = new HeaderDecoder(listBytesMax)
  return (hex) => {
    const bytes = Buffer.from(hex.replaceAll(' ', ''), 'hex')
    // The bytes around a block must not matter.
    const within = Buffer.concat([Buffer.from([0xff]), bytes, Buffer.from([0xff])])
    const fields = headers.decode(within, 1, bytes.length + 1)
    return fields?.map(({ name, value }) => `${name}: ${value}`) ?? null
  }
}

const request = [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com']
const requests = [
  request,
  [...request, 'cache-control: no-cache'],
  [
    ...[':method: GET', ':scheme: https', ':path: /index.html', ':authority: www.example.com'],
    'custom-key: custom-value',
  ],
]
const responses = [
  [
    ...[':status: 302', 'cache-control: private', 'date: Mon, 21 Oct 2013 20:13:21 GMT'],
    'location: https://www.example.com',
  ],
  [
    ...[':status: 307', 'cache-control: private', 'date: Mon, 21 Oct 2013 20:13:21 GMT'],
    'location: https://www.example.com',
  ],
  [
    ...[':status: 200', 'cache-control: private', 'date: Mon, 21 Oct 2013 20:13:22 GMT'],
    ...['location: https://www.example.com', 'content-encoding: gzip'],
    'set-cookie: foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1',
  ],
]
/** The examples of responses begin with a table of 256 bytes. */
const table256 = '3f e1 01'

describe('decodes the examples of the RFC', () => {
  test.each([
    [
      'C.2.1',
      '400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572',
      'custom-key: custom-header',
    ],
    ['C.2.2', '040c 2f73 616d 706c 652f 7061 7468', ':path: /sample/path'],
    ['C.2.3', '1008 7061 7373 776f 7264 0673 6563 7265 74', 'password: secret'],
    ['C.2.4', '82', ':method: GET'],
  ])('%s', (_, hex, field) => {
    expect(decoder()(hex)).toEqual([field])
  })

  test.each([
    [
      'C.3, requests',
      requests,
      '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
      '8286 84be 5808 6e6f 2d63 6163 6865',
      '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
    ],
    [
      'C.4, requests with Huffman coding',
      requests,
      '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
      '8286 84be 5886 a8eb 1064 9cbf',
      '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
    ],
    [
      'C.5, responses that evict older fields',
      responses,
      `${table256} 4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133
      2032 303a 3133 3a32 3120 474d 546e 1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63
      6f6d`,
      '4803 3330 37c1 c0bf',
      `88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d 54c0 5a04
      677a 6970 7738 666f 6f3d 4153 444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49
      553b 206d 6178 2d61 6765 3d33 3630 303b 2076 6572 7369 6f6e 3d31`,
    ],
    [
      'C.6, the same with Huffman coding',
      responses,
      `${table256} 4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6
      2d1b ff6e 919d 29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3`,
      '4883 640e ffc1 c0bf',
      `88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7
      821d d7f2 e6c7 b335 dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed
      4ee5 b106 3d50 07`,
    ],
  ])('%s', (_, fields, ...blocks) => {
    const decode = decoder()
    expect(blocks.map((hex) => decode(hex.replace(/\s+/g, '')))).toEqual(fields)
  })
})

/** The codes of all symbols as texts of 0 and 1, built in another way than the decoder does. */
function codes(): string[] {
  const order = codeLengths.map((length, symbol) => ({ length, symbol }))
  order.sort((a, b) => a.length - b.length || a.symbol - b.symbol)
  const found: string[] = []
  let next = 0n
  let before = 0
  for (const { length, symbol } of order) {
    next <<= BigInt(length - before)
    found[symbol] = next.toString(2).padStart(length, '0')
    next += 1n
    before = length
  }
  return found
}

test('decodes every text with Huffman coding', () => {
  const codeOf = codes()
  expect(codeOf[256]).toBe('1'.repeat(30))
  const everyByte = Uint8Array.from({ length: 256 }, (_, byte) => byte)
  const bytes = fc.oneof(fc.constant(everyByte), fc.uint8Array({ maxLength: 50 }))
  fc.assert(
    fc.property(bytes, (value) => {
      const bits = [...value].map((byte) => codeOf[byte]).join('')
      const padded = bits.padEnd(Math.ceil(bits.length / 8) * 8, '1')
      const coded = padded.match(/.{8}/g)?.map((byte) => Number.parseInt(byte, 2)) ?? []
      // Their length may need more than the seven bits of the first byte.
      const length = coded.length < 127 ? [coded.length] : [127, 0, 0]
      let rest = coded.length - 127
      if (rest >= 0) {
        length[1] = (rest & 127) | 128
        rest >>= 7
        length[2] = rest
      }
      length[0] = (length[0] as number) | 0x80
      const block = Buffer.from([0x00, 1, 0x78, ...length, ...coded])
      const fields = new HeaderDecoder(16_384).decode(block, 0, block.length)
      expect(fields).toEqual([{ name: 'x', value: Buffer.from(value).toString('latin1') }])
    }),
  )
})

test('encodes answers that a decoder reads, and short ones after the first', () => {
  const encoder = new HeaderEncoder()
  const decode = decoder()
  const opening = [':status: 200', 'content-type: application/grpc']
  const blocks = [encoder.opening(), encoder.opening(), encoder.statusOk(), encoder.opening()]
  blocks.push(encoder.statusOk(), encoder.fields([{ name: 'long', value: 'x'.repeat(300) }]))
  const expected = [opening, opening, ['grpc-status: 0'], opening, ['grpc-status: 0']]
  const decoded = blocks.map((block) => decode(block.toString('hex')))
  expect(decoded).toEqual([...expected, [`long: ${'x'.repeat(300)}`]])
  expect(blocks.slice(3, 5).map((block) => block.length)).toEqual([2, 1])
  encoder.limitTable(100)
  const emptied = [encoder.statusOk(), encoder.opening(), encoder.statusOk()]
  expect(emptied.map((block) => block[0])).toEqual([0x20, 0x88, 0x00])
  expect(decode(Buffer.concat(emptied.slice(0, 1)).toString('hex'))).toEqual(['grpc-status: 0'])
})

test.each([
  ['an index of 0', '80'],
  ['an index without a field', 'be'],
  ['a text that is longer than the block', '0001 7805 61'],
  ['a value that is missing', '0001 78'],
  ['an endless integer', 'ff ff ff ff ff ff ff'],
  ['a table that is larger than allowed', '3f e2 1f'],
  ['a new table size after a field', '82 20'],
  ['padding with zeros', '0001 7881 00'],
  ['a whole byte of padding', '0001 7882 07ff'],
  ['the code for the end of a text', '0001 7884 ffff ffff'],
])('refuses %s', (_, hex) => {
  expect(() => decoder()(hex)).toThrow(ConnectionError)
})

test('any bytes are fields or an error of the client', () => {
  fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 60 })), (blocks) => {
      const headers = new HeaderDecoder(1000)
      try {
        for (const block of blocks) headers.decode(Buffer.from(block), 0, block.length)
      } catch (error) {
        expect(error).toBeInstanceOf(ConnectionError)
      }
    }),
    { numRuns: 1000 },
  )
})

test('a field that the table had to remove is refused', () => {
  const decode = decoder()
  const add = (value: string): string =>
    `4001${Buffer.from('x').toString('hex')}7f81
    0f${Buffer.from(value.repeat(2048)).toString('hex')}`.replace(/\s+/g, '')
  expect(decode(add('a'))).toHaveLength(1)
  expect(decode('be')).toEqual([`x: ${'a'.repeat(2048)}`])
  decode(add('b'))
  expect(decode('be')).toEqual([`x: ${'b'.repeat(2048)}`])
  expect(() => decode('bf')).toThrow('there is no field 63')
})

describe('a block that repeats the last one', () => {
  /** Adds `x: a` or `x: b` to the table. `be` and `bf` are its youngest and second field. */
  const [addA, addB] = ['4001 78 0161', '4001 78 0162']

  test('is not decoded again', () => {
    const headers = new HeaderDecoder(1000)
    const first = headers.decode(Buffer.of(0x82, 0x86), 0, 2)
    expect(headers.decode(Buffer.of(0, 0x82, 0x86), 1, 3)).toBe(first)
    expect(headers.decode(Buffer.of(0x82, 0x87), 0, 2)?.[1]?.value).toBe('https')
    expect(headers.decode(Buffer.of(0x82, 0x87), 0, 1)).toHaveLength(1)
  })

  test('has other fields if it has changed the table', () => {
    const decode = decoder()
    decode(addA)
    expect(decode(`be ${addB}`)).toEqual(['x: a', 'x: b'])
    expect(decode(`be ${addB}`)).toEqual(['x: b', 'x: b'])
    expect(decode('bf')).toEqual(['x: b'])
  })

  test('counts as new if it is long, and differs only at its end', () => {
    const decode = decoder()
    for (const last of ['a', 'b']) {
      const value = 'x'.repeat(300) + last
      expect(decode(literalField('x', value).toString('hex'))).toEqual([`x: ${value}`])
    }
  })
})

test('headers over the limit are dropped, and the table continues', () => {
  const decode = decoder(5000)
  const added = Buffer.concat([
    Buffer.from([0x40]),
    literalField('x', 'y'.repeat(3000)).subarray(1),
  ])
  expect(decode(added.toString('hex'))).toHaveLength(1)
  expect(decode('be'.repeat(1000))).toBeNull()
  expect(decode('be')).toEqual([`x: ${'y'.repeat(3000)}`])
})
