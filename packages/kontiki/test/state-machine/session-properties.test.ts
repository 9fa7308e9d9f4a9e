/**
 * Random histories of sessions, compared with the simplest machine, and with snapshots in the
 * middle.
 */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import {
  defaultSessionRules,
  encodeSessionCommand,
  type SessionCommand,
  SessionMachine,
  SnapshotError,
  sessionRules,
} from '../../src/consensus/state-machine/index.ts'
import { NaiveSessions } from './naive-sessions.ts'
import { bytesOf, RecordingMachine, SessionLog } from './recording-machine.ts'

const rules = fc
  .record({
    sessionsMax: fc.integer({ min: 1, max: 4 }),
    sessionTimeoutMs: fc.integer({ min: 100, max: 300 }),
    responsesMax: fc.integer({ min: 1, max: 4 }),
  })
  .map(sessionRules)

/** An event: clients are named by their order, and the time by its distance to the last event. */
const happening = fc.oneof(
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('register' as const), rules }) },
  {
    weight: 8,
    arbitrary: fc
      .record({
        kind: fc.constant('request' as const),
        client: fc.nat(5),
        sequenceNum: fc.integer({ min: 1, max: 9 }),
        pending: fc.nat(5),
      })
      .map(({ pending, ...request }) => ({
        ...request,
        lowestUnanswered: Math.max(1, request.sequenceNum - pending),
      })),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('keepAlive' as const), client: fc.nat(5) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('close' as const), client: fc.nat(5) }) },
)
const timed = fc.tuple(happening, fc.oneof(fc.constant(0), fc.integer({ min: -20, max: 60 })))

/** The commands. A client is the index of a register entry, or of no entry. */
const histories = fc.array(timed, { minLength: 1, maxLength: 60 }).map((happenings) => {
  const commands: SessionCommand[] = [{ kind: 'register', timeMs: 0, rules: defaultSessionRules }]
  const clientIds = [1]
  let now = 0
  for (const [one, passed] of happenings) {
    now = Math.max(0, now + passed)
    if (one.kind === 'register') {
      clientIds.push(commands.length + 1)
      commands.push({ ...one, timeMs: now })
      continue
    }
    const { client, ...rest } = one
    const clientId = clientIds[clientIds.length - 1 - client] ?? 0
    const number = commands.length + 1
    const command = utf8Encode(number % 4 === 0 ? `throw ${number}` : `${number}`)
    commands.push(
      rest.kind === 'request'
        ? { ...rest, timeMs: now, clientId, command }
        : { ...rest, timeMs: now, clientId },
    )
  }
  return commands
})

describe('any history', () => {
  test('has the result that §6.3 defines', () => {
    fc.assert(
      fc.property(histories, (commands) => {
        const log = new SessionLog()
        const naive = new NaiveSessions()
        for (const command of commands) {
          const expected = naive.session(command)
          expect(log.session(command)).toMatchObject(
            expected.kind === 'overloaded' ? { kind: 'overloaded' } : expected,
          )
          expect(log.machine.timeMs).toBe(naive.timeMs)
          expect(log.machine.sessionCount).toBe(naive.sessions.length)
        }
        expect(log.inner.executed).toEqual(naive.inner.executed)
      }),
      { numRuns: 1000 },
    )
  })

  test('has the same result if only the texts of exceptions differ', () => {
    fc.assert(
      fc.property(histories, fc.integer({ min: 1, max: 3000 }), (commands, responsesBytesMax) => {
        const [log, other] = [new SessionLog(), new SessionLog()]
        other.inner.wording = ', says another version of Node'
        for (const given of commands) {
          const { rules } = { rules: defaultSessionRules, ...given }
          const command =
            given.kind === 'register' ? { ...given, rules: { ...rules, responsesBytesMax } } : given
          expect(other.session(command).kind).toBe(log.session(command).kind)
          expect(other.machine.digest).toBe(log.machine.digest)
        }
      }),
      { numRuns: 500 },
    )
  })

  test('continues after a snapshot as without one', () => {
    fc.assert(
      fc.property(histories, fc.nat(), fc.integer({ min: 1, max: 50 }), (commands, at, piece) => {
        const middle = at % commands.length
        const log = new SessionLog()
        for (const command of commands.slice(0, middle)) log.session(command)
        const taken = bytesOf(log.machine.snapshot())
        const takenLate = log.machine.snapshot()
        const replica = new SessionLog()
        replica.machine.restore(pieces(taken, piece))
        replica.lastIndex = middle
        expect(replica.machine.digest).toBe(log.machine.digest)
        for (const command of commands.slice(middle)) {
          expect(replica.session(command)).toEqual(log.session(command))
        }
        expect(replica.machine.digest).toBe(log.machine.digest)
        expect(replica.machine.rules).toEqual(log.machine.rules)
        expect(bytesOf(replica.machine.snapshot())).toEqual(bytesOf(log.machine.snapshot()))
        expect(bytesOf(takenLate)).toEqual(taken)
      }),
      { numRuns: 500 },
    )
  })
})

function* pieces(bytes: Uint8Array, length: number): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length)
}

describe('a snapshot', () => {
  function some(): SessionLog {
    const log = new SessionLog()
    log.session({ kind: 'register', timeMs: 1000, rules: defaultSessionRules })
    for (const [i, command] of ['x', 'refuse', '', 'throw'].entries()) {
      const numbers = { clientId: 1, sequenceNum: 4 - i, lowestUnanswered: 1 }
      log.session({ kind: 'request', timeMs: 2000, ...numbers, command: utf8Encode(command) })
    }
    return log
  }

  test("returns the state machine's chunks unchanged, empty ones included", () => {
    const taken = bytesOf(some().machine.snapshot())
    const inner = new RecordingMachine()
    new SessionMachine(inner).restore([taken])
    expect(inner.executed).toEqual(['x', '', 'throw'])
  })

  test('that a machine returns in one chunk shows its state at the time of the request', () => {
    const log = some()
    const { inner } = log
    inner.snapshot = function* () {
      yield utf8Encode(String(inner.executed.length))
    }
    const taken = log.machine.snapshot()
    const numbers = { clientId: 1, sequenceNum: 5, lowestUnanswered: 1 }
    log.session({ kind: 'request', timeMs: 3000, ...numbers, command: utf8Encode('later') })
    const replica = new SessionLog()
    replica.machine.restore(taken)
    expect(replica.inner.executed).toEqual(['3'])
  })

  test('is equal for equal states, in whatever order the responses arrived', () => {
    const later = new SessionLog()
    later.machine.restore([bytesOf(some().machine.snapshot())])
    expect(bytesOf(later.machine.snapshot())).toEqual(bytesOf(some().machine.snapshot()))
  })

  test('is refused if it is cut short, too long, or damaged', () => {
    const taken = bytesOf(some().machine.snapshot())
    const restore = (bytes: Uint8Array) => () =>
      new SessionMachine(new RecordingMachine()).restore([bytes])
    for (let length = 0; length < taken.length; length++) {
      expect(restore(taken.subarray(0, length))).toThrow(SnapshotError)
    }
    expect(restore(Uint8Array.of(...taken, 0))).toThrow(SnapshotError)
    expect(restore(Uint8Array.of(taken[0] as number, 99, ...taken.subarray(2)))).toThrow(
      'version 99',
    )
  })

  test('is read to its end, even if a state machine reads only a part', () => {
    const taken = bytesOf(some().machine.snapshot())
    const lazy = new RecordingMachine()
    lazy.restore = ([first]) => {
      lazy.executed = first === undefined ? [] : ['one']
    }
    new SessionMachine(lazy).restore([taken])
    expect(lazy.executed).toEqual(['one'])
    expect(() => new SessionMachine(lazy).restore([taken.subarray(0, -2)])).toThrow(SnapshotError)
  })

  test('of many sessions has several chunks, and is restored', () => {
    const log = new SessionLog()
    for (let i = 0; i < 30_000; i++) {
      log.session({ kind: 'register', timeMs: i, rules: defaultSessionRules })
    }
    const chunks = [...log.machine.snapshot()]
    expect(Math.max(...chunks.map((chunk) => chunk.length))).toBeLessThan(70_000)
    const replica = new SessionLog()
    replica.machine.restore(chunks)
    expect(replica.machine.sessionCount).toBe(30_000)
    const keepAlive = encodeSessionCommand({ kind: 'keepAlive', timeMs: 30_000, clientId: 17 })
    expect(replica.machine.apply(entry(30_001, 1, 'session', keepAlive)).kind).toBe('keptAlive')
  })
})
