/**
 * Frames in a stream that is cut anywhere: the reader reads what the queue writes. Also the
 * transport's own control frames.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import { isName } from '../../src/base/server-address.ts'
import { ByteBudget } from '../../src/cluster/transport/byte-budget.ts'
import { batchBytesMax, FrameReader, SendQueue } from '../../src/cluster/transport/framing.ts'
import {
  decodeControlFrame,
  encodeHello,
  encodeRefusal,
  encodeWelcome,
} from '../../src/cluster/transport/handshake.ts'
import { type Hello, refusalCodes, type ServerIdentity } from '../../src/consensus/ports/index.ts'

interface Frame {
  readonly bytes: Uint8Array
  readonly isControl: boolean
}

function written(frames: readonly Frame[]): { stream: Buffer; batches: Uint8Array[][] } {
  const queue = new SendQueue()
  for (const { bytes, isControl } of frames) queue.add(bytes, isControl)
  const batches: Uint8Array[][] = []
  while (queue.bytes > 0) batches.push(queue.takeBatch())
  expect(queue.takeBatch()).toEqual([])
  return { stream: Buffer.concat(batches.flat()), batches }
}

/** The frames in `chunks`, copied as they arrive. */
function readAll(chunks: Iterable<Uint8Array>, frameBytesMax = 1_000_000): Frame[] {
  const frames: Frame[] = []
  const budget = new ByteBudget(Number.MAX_SAFE_INTEGER)
  const reader = new FrameReader(frameBytesMax, budget, (bytes, isControl) => {
    frames.push({ bytes: Uint8Array.from(bytes), isControl })
  })
  for (const chunk of chunks) expect(reader.read(chunk)).toBeNull()
  expect(reader.isMidFrame).toBe(false)
  expect(reader.frames).toBe(frames.length)
  expect(budget.bytes).toBe(0)
  return frames
}

/** Compares bytes directly: `toEqual` would be slow with a million numbers. */
function expectSame(frames: readonly Frame[], expected: readonly Frame[]): void {
  expect(frames.length).toBe(expected.length)
  for (const [i, { bytes, isControl }] of frames.entries()) {
    const other = expected[i] as Frame
    expect(Buffer.compare(bytes, other.bytes), `frame ${i}`).toBe(0)
    expect(isControl).toBe(other.isControl)
  }
}

function* cut(stream: Uint8Array, lengths: Iterable<number>): Iterable<Uint8Array> {
  let at = 0
  for (const length of lengths) {
    yield stream.subarray(at, at + length)
    at += length
  }
  yield stream.subarray(at)
}

const small = fc.uint8Array({ maxLength: 40 })
const anyFrames = fc.array(
  fc.record({
    bytes: fc.oneof(
      { weight: 8, arbitrary: small },
      {
        weight: 1,
        arbitrary: fc.nat(200_000).map((length) => new Uint8Array(length).fill(length & 0xff)),
      },
    ),
    isControl: fc.constant(false),
  }),
  { maxLength: 40 },
)

describe('written frames are read', () => {
  test('in order and complete, wherever the stream is cut', () => {
    fc.assert(
      fc.property(anyFrames, fc.array(fc.oneof(fc.nat(9), fc.nat(100_000))), (frames, lengths) => {
        const { stream, batches } = written(frames)
        expectSame(readAll(cut(stream, lengths)), frames)
        for (const batch of batches) {
          expect(batch.length).toBeGreaterThan(0)
          expect(Buffer.concat(batch).length).toBeLessThanOrEqual(batchBytesMax)
        }
      }),
      { numRuns: 100 },
    )
  })

  test('byte by byte', () => {
    const frames = ['', 'a', 'x'.repeat(5000), 'bc'].map((text, i) => ({
      bytes: Uint8Array.from(Buffer.from(text)),
      isControl: i % 2 === 1,
    }))
    const { stream } = written(frames)
    expectSame(readAll(Array.from(stream, (byte) => Uint8Array.of(byte))), frames)
  })

  test('in their order if some are added while others leave', () => {
    const queue = new SendQueue()
    const random = new Random('queue')
    const [sent, pieces] = [[] as Frame[], [] as Uint8Array[]]
    for (let i = 0; i < 2000; i++) {
      const length = random.chance(0.02) ? random.integer(4000, 400_000) : random.integer(0, 50)
      const frame = { bytes: new Uint8Array(length).fill(i & 0xff), isControl: false }
      queue.add(frame.bytes, false)
      sent.push(frame)
      if (random.chance(0.3)) pieces.push(...queue.takeBatch())
    }
    while (queue.bytes > 0) pieces.push(...queue.takeBatch())
    expectSame(readAll(pieces), sent)
  })

  test('and small ones are combined, while large ones are not copied', () => {
    const large = new Uint8Array(50_000)
    const frames = [1, 2, 3].map((byte) => ({ bytes: Uint8Array.of(byte), isControl: false }))
    expect(written(frames).batches.map((batch) => batch.length)).toEqual([1])
    const around = [frames[0], { bytes: large, isControl: false }, frames[1]] as Frame[]
    const [pieces] = written(around).batches
    expect(pieces).toHaveLength(3)
    expect(pieces?.[1]?.buffer).toBe(large.buffer)
  })
})

describe('a stream that cannot be continued', () => {
  const read = (reader: FrameReader, ...chunks: number[][]): (string | null)[] =>
    chunks.map((chunk) => reader.read(Uint8Array.from(chunk)))

  test('has a frame above its limit, which is detected before it is stored', () => {
    const budget = new ByteBudget(1000)
    const taken: Uint8Array[] = []
    const reader = new FrameReader(5, budget, (bytes) => taken.push(bytes))
    expect(read(reader, [0, 0, 0, 5, 1, 2, 3, 4, 5, 0, 0, 0])).toEqual([null])
    expect(read(reader, [6])).toEqual(['frameTooLarge'])
    expect(taken).toHaveLength(1)
    expect(budget.bytes).toBe(0)
    expect(read(reader, [0, 0, 0, 1, 9])).toEqual([null])
    expect(taken).toHaveLength(1)
  })

  test('has a control frame above its own limit', () => {
    const reader = new FrameReader(1_000_000, new ByteBudget(1000), () => undefined)
    expect(read(reader, [0x80, 0, 0x08, 0x01])).toEqual(['frameTooLarge'])
  })

  test('stores at most twice the bytes that have arrived, whatever length is announced', () => {
    const budget = new ByteBudget(Number.MAX_SAFE_INTEGER)
    const reader = new FrameReader(2 ** 30, budget, () => undefined)
    expect(read(reader, [0x3f, 0, 0, 0])).toEqual([null])
    expect(budget.bytes).toBeLessThanOrEqual(1024)
    let arrived = 0
    for (let i = 0; i < 200; i++) {
      arrived += 999
      expect(reader.read(new Uint8Array(999))).toBeNull()
      expect(budget.bytes).toBeLessThanOrEqual(2 * arrived + 1024)
    }
    reader.stop()
    expect(budget.bytes).toBe(0)
  })

  test('allocates a frame at once, up to twice the length of the one before', () => {
    const budget = new ByteBudget(Number.MAX_SAFE_INTEGER)
    const reader = new FrameReader(2 ** 30, budget, () => undefined)
    const allocated = [0x10, 0x11, 0x80].map((pages) => {
      reader.read(Uint8Array.of(0, 0, pages, 0))
      const { bytes } = budget
      reader.read(new Uint8Array(pages * 256))
      return bytes
    })
    expect(allocated).toEqual([1024, 0x1100, 0x2200])
    expect([reader.frames, budget.bytes]).toEqual([3, 0])
  })

  test('has too many incomplete frames, which share one limit', () => {
    const budget = new ByteBudget(3000)
    const readers = [1, 2, 3].map(() => new FrameReader(10_000, budget, () => undefined))
    const problems = readers.map((reader) => reader.read(Uint8Array.of(0, 0, 0x20, 0, 1)))
    expect(problems).toEqual([null, null, 'noRoom'])
    readers[0]?.stop()
    expect(budget.bytes).toBe(1024)
  })

  test('may have to wait, and then counts in the budget', () => {
    const taken: number[] = []
    const budget = new ByteBudget(5)
    const reader = new FrameReader(5, budget, (bytes) => {
      taken.push(bytes[0] as number)
      reader.pause()
    })
    expect(read(reader, [0, 0, 0, 1, 7, 0, 0, 0, 1, 8])).toEqual([null])
    expect([taken, budget.bytes, reader.isPaused]).toEqual([[7], 5, true])
    expect(reader.resume()).toBe(null)
    expect([taken, budget.bytes, reader.isPaused]).toEqual([[7, 8], 0, true])
    expect(reader.resume()).toBe(null)
    expect(reader.isPaused).toBe(false)
    expect(read(reader, [0, 0, 0, 1, 9, 0, 0, 0, 1, 8, 0])).toEqual(['noRoom'])
  })

  test('may be stopped by the receiver of a frame', () => {
    const taken: number[] = []
    const reader = new FrameReader(5, new ByteBudget(1000), (bytes) => {
      taken.push(bytes[0] as number)
      reader.stop()
    })
    expect(read(reader, [0, 0, 0, 1, 7, 0, 0, 0, 1, 8, 0])).toEqual([null])
    expect(taken).toEqual([7])
  })
})

describe('the control frames', () => {
  const hello: Hello = {
    kind: 'hello',
    lane: 'bulk',
    from: {
      clusterId: 'Grüße',
      serverId: 'server1',
      incarnation: Number.MAX_SAFE_INTEGER,
      standing: 'joining',
      committedConfigurationIndex: 300,
      isCurrentMember: true,
      boot: { start: 4, startId: 2 ** 32 - 1, term: 9, lastIndex: 70_000, rebuildTerm: 8 },
    },
    address: '10.0.0.1:7000',
    to: 'server2',
    toIncarnation: 1,
  }

  test('a hello has these bytes', () => {
    const from: ServerIdentity = {
      clusterId: 'c',
      serverId: 's1',
      incarnation: 258,
      standing: 'founding',
      founders: 's1',
      committedConfigurationIndex: 259,
      isCurrentMember: true,
      boot: { start: 1, startId: 258, term: 2, lastIndex: 3, rebuildTerm: 4 },
    }
    const small: Hello = { ...hello, from, address: '', to: 's2', toIncarnation: 0 }
    const fromBytes = [1, 0x63, 2, 0x73, 0x31, 0, 0, 0, 0, 0, 0, 1, 2, 1, 2, 0x73, 0x31]
    const settled = [0, 0, 0, 0, 0, 0, 1, 3, 1]
    const boot = [1, 258, 2, 3, 4].flatMap((n) => [0, 0, 0, 0, 0, 0, Math.floor(n / 256), n % 256])
    const toBytes = [0, 2, 0x73, 0x32, 0, 0, 0, 0, 0, 0, 0, 0]
    expect([...encodeHello(small)]).toEqual([
      3,
      3,
      1,
      ...fromBytes,
      ...settled,
      ...boot,
      ...toBytes,
    ])
  })

  test('are read as they were written', () => {
    expect(decodeControlFrame(encodeHello(hello))).toEqual(hello)
    const founding = { ...hello.from, standing: 'founding', founders: 'a, b' } as const
    for (const identity of [hello.from, founding]) {
      expect(decodeControlFrame(encodeWelcome(identity))).toEqual({ kind: 'welcome', identity })
    }
    for (const code of refusalCodes) {
      const refusal = { kind: 'refusal', code, text: 'why' }
      expect(decodeControlFrame(encodeRefusal(code, 'why'))).toEqual(refusal)
    }
    expect(decodeControlFrame(Uint8Array.of(1))).toEqual({ kind: 'ping' })
    expect(decodeControlFrame(Uint8Array.of(2))).toEqual({ kind: 'pong' })
  })

  test('have texts of limited length, which are cut between characters', () => {
    const frame = decodeControlFrame(encodeRefusal('NO_ROOM', '\u0800'.repeat(300)))
    expect(frame).toMatchObject({ kind: 'refusal', text: '\u0800'.repeat(85) })
    const refusalOf = (text: string) => decodeControlFrame(encodeRefusal('NO_ROOM', text))
    expect(refusalOf('x'.repeat(300))).toMatchObject({ text: 'x'.repeat(255) })
    expect(refusalOf('x'.repeat(255))).toMatchObject({ text: 'x'.repeat(255) })
    expect(refusalOf(`${'x'.repeat(253)}\u0800`)).toMatchObject({ text: 'x'.repeat(253) })
    expect(refusalOf(`${'x'.repeat(252)}\u0800y`)).toMatchObject({
      text: `${'x'.repeat(252)}\u0800`,
    })
  })

  test('with names and texts that would add lines to a log are refused', () => {
    for (const name of ['a\nb', 'a\rb', 'a\u001b[2J', 'a\u0085b']) {
      expect(decodeControlFrame(encodeHello({ ...hello, to: name }))).toBeNull()
      const from = { ...hello.from, serverId: name }
      expect(decodeControlFrame(encodeHello({ ...hello, from }))).toBeNull()
      expect(decodeControlFrame(encodeRefusal('NO_ROOM', name))).toBeNull()
    }
  })

  test('that are cut short or too long are refused', () => {
    for (const bytes of [encodeHello(hello), encodeWelcome(hello.from)]) {
      for (let length = 0; length < bytes.length; length++) {
        expect(decodeControlFrame(bytes.subarray(0, length))).toBeNull()
      }
      expect(decodeControlFrame(Uint8Array.of(...bytes, 0))).toBeNull()
    }
    expect(decodeControlFrame(Uint8Array.of(9))).toBeNull()
    expect(decodeControlFrame(Uint8Array.of(5, refusalCodes.length, 0))).toBeNull()
  })

  test('of another version are not read, except for the name in a hello', () => {
    const later = decodeControlFrame(Uint8Array.of(3, 9, 0, 1, 0x63, 1, 0x61, 7, 7, 7))
    expect(later).toMatchObject({ otherVersion: 9, from: { serverId: 'a' } })
    expect(decodeControlFrame(encodeWelcome(hello.from).with(1, 9))).toBeNull()
  })

  test('of random bytes never throw', () => {
    const random = new Random('control-noise')
    for (let i = 0; i < 20_000; i++) {
      const changed = Uint8Array.from(encodeHello(hello))
      for (let n = random.integer(1, 4); n > 0; n--) {
        changed[random.integer(0, changed.length - 1)] = random.integer(0, 255)
      }
      const frame = decodeControlFrame(changed)
      if (frame?.kind !== 'hello') continue
      expect(Number.isSafeInteger(frame.toIncarnation)).toBe(true)
      expect(isName(frame.to)).toBe(true)
    }
  })
})
