/** Long requests run in steps. Between them, the store shows only whole revisions. */
import fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { command, keys, nearby, query } from '../../../../test/harness/arbitrary-requests.ts'
import { key, prefix, put, range, remove, run } from '../../../../test/harness/store-requests.ts'
import { finish, Pace, type Steps, sorted } from '../../src/base/steps.ts'
import { AnswerTooLarge, SessionMachine } from '../../src/consensus/state-machine/index.ts'
import {
  anonymous,
  decodeStoreResult,
  defaultWatch,
  encodeStoreRequest,
  type HistoryPosition,
  type Operation,
  type StoreCommand,
  StoreMachine,
  type StoreQuery,
  type StoreResult,
  StoreUpkeep,
  type Watch,
  withArrays,
} from '../../src/store/machine/index.ts'
import { Records } from '../../src/store/machine/records.ts'
import { bytesOf } from '../state-machine/recording-machine.ts'

const tiny = { blockUnits: 40, leafKeys: 4, stepWork: 1 }
const context = { term: 1, index: 1 }
const grant = (leaseId: bigint) => ({ kind: 'grantLease', leaseId, ttlSeconds: 10 }) as const
const revoke = { kind: 'revokeLease', leaseId: 1n, term: null } as const

function transaction(...success: Operation[]): Operation & { kind: 'transaction' } {
  return { kind: 'transaction', conditions: [], success, failure: [] }
}

/** Returns a store whose keys all have the lease 1. */
function filled(count: number, sizes?: typeof tiny): StoreMachine {
  const machine = new StoreMachine(sizes)
  run(machine, grant(1n))
  for (let at = 0; at < count; at++) {
    machine.execute(put(`key/${1e6 + at}`, `${(at * 7919) % count}`, { leaseId: 1n }), 1)
  }
  return machine
}

function drained(watch: Watch): unknown[] {
  const messages: unknown[] = []
  for (let message = watch.take(); message !== null; message = watch.take()) messages.push(message)
  return messages
}

const comparable = (result: StoreResult) => ({ ...result, heldBytes: 0 })

describe('between two steps', () => {
  const actions = fc.array(fc.tuple(command, query, keys), { maxLength: 25, size: 'max' })

  test('of a command, queries, watches and snapshots show the state before it', () => {
    const property = fc.property(actions, (given) => {
      const [machine, reference] = [filled(6, tiny), filled(6)]
      for (const [drawn, asked, watched] of given) {
        const one = nearby(drawn, reference.watches.revision)
        const bytes = encodeStoreRequest(one)
        const request = { ...defaultWatch, keys: watched, fromRevision: reference.watches.revision }
        const expected = reference.watches.open(request, () => {})
        const watches = [{ watch: machine.watches.open(request, () => {}), seen: [] as unknown[] }]
        const before = bytesOf(reference.snapshot())
        const steps = machine.applyInSteps(bytes, context)
        let step = steps.next()
        for (; step.done !== true; step = steps.next()) {
          if (one.kind === 'batch') continue
          for (const question of [asked, { kind: 'lease', leaseId: 1n } as const]) {
            expect(comparable(machine.answer(question))).toEqual(
              comparable(reference.answer(question)),
            )
          }
          expect(bytesOf(machine.snapshot())).toEqual(before)
          watches.push({ watch: machine.watches.open(request, () => {}), seen: [] })
          for (const { watch, seen } of watches.slice(-2)) seen.push(...drained(watch))
        }
        const messages = one.kind === 'compact' ? [] : drained(expected)
        expect(step.value).toEqual(reference.apply(bytes, context))
        messages.push(...drained(expected))
        for (const { watch, seen } of [...watches.slice(0, 1), ...watches.slice(1).slice(-2)]) {
          if (watches.length > 1) expect([...seen, ...drained(watch)]).toEqual(messages)
        }
        for (const { watch } of watches) watch.close()
      }
    })
    const all = prefix('key/')
    fc.assert(property, { numRuns: 20, examples: [[[[remove(all), range(all), all]]]] })
  })

  test('of a query, commands and compactions do not change its answer', () => {
    const property = fc.property(query, fc.boolean(), actions, (asked, isNested, given) => {
      const machine = filled(30, tiny)
      const everything = range(prefix(''), { sortBy: 'value' })
      const question = isNested && asked.kind === 'range' ? transaction(everything, asked) : asked
      fc.pre(question.kind !== 'changes')
      const expected = machine.answer(question)
      const steps = machine.answerInSteps(question, anonymous)
      let step = steps.next()
      for (let at = 0; step.done !== true; step = steps.next(), at++) {
        run(machine, given[at]?.[0] ?? remove(key(`key/${1e6 + ((at * 7) % 30)}`)))
        run(machine, put('key/1000029', 'x'.repeat(300)))
        run(machine, { kind: 'compact', revision: machine.watches.revision })
      }
      run(machine, remove(prefix('')), put('a'))
      run(machine, { kind: 'compact', revision: machine.watches.revision })
      finish(machine.defragment())
      expect(finish(withArrays(step.value))).toEqual(expected)
    })
    fc.assert(property, { numRuns: 60 })
  })

  test('of a command, a snapshot can be restored', () => {
    const machine = filled(20, tiny)
    const sessions = new SessionMachine(machine)
    const snapshot = bytesOf(sessions.snapshot())
    const entry = { ...context, kind: 'command', command: encodeStoreRequest(revoke) } as const
    while (machine.watches.records.pendingCount < 10) expect(sessions.applyStep(entry)).toBeNull()
    expect(() => sessions.snapshot()).toThrow('between two entries')
    sessions.restore([snapshot])
    expect(bytesOf(sessions.snapshot())).toEqual(snapshot)
    const reference = new SessionMachine(filled(20))
    expect(sessions.apply(entry)).toEqual(reference.apply(entry))
    expect(bytesOf(sessions.snapshot())).toEqual(bytesOf(reference.snapshot()))
  })
})

/** Returns the most records that one step has looked at, and the sum of all steps. */
function lookups(steps: Steps<unknown>): { most: number; all: number } {
  const { blockOf } = Records.prototype
  let [most, all] = [0, 0]
  Records.prototype.blockOf = function (address) {
    all += 1
    return blockOf.call(this, address)
  }
  try {
    for (let isDone = false, before = 0; !isDone; before = all) {
      isDone = steps.next().done === true
      most = Math.max(most, all - before)
    }
  } finally {
    Records.prototype.blockOf = blockOf
  }
  return { most, all }
}

describe('the work of a step does not grow with the keys', () => {
  const all = prefix('key/')
  const sizes = { blockUnits: 1024, leafKeys: 16, stepWork: 64 }
  const condition = { keys: all, comparison: 'greater', target: 'version', operand: 0 } as const

  test.each<[string, StoreCommand]>([
    ['a sorted range', range(all, { sortBy: 'value', limit: 1 })],
    ['a range with bounds', range(all, { maxModRevision: 1 })],
    ['a count at an old revision', range(all, { revision: 2, countOnly: true })],
    ['a condition', { ...transaction(), conditions: [condition] }],
    ['a deletion', { ...remove(all), withPrevious: true }],
    ['a transaction', transaction(range(all), remove(all))],
    ['the end of a lease', revoke],
  ])('%s', (_, one) => {
    const measure = (count: number) => {
      const machine = filled(count, sizes)
      machine.watches.open({ ...defaultWatch, keys: all }, () => {})
      return lookups(machine.applyInSteps(encodeStoreRequest(one), context))
    }
    const [small, large] = [measure(300), measure(3000)]
    expect(large.most).toBeLessThan(1000)
    expect(large.all).toBeGreaterThan(3000)
    expect(large.all).toBeLessThan(12 * small.all)
  })

  test.each([key('k'), prefix('k')])('the history of one key ($kind)', (watched) => {
    const machine = new StoreMachine(sizes)
    for (let at = 0; at < 3000; at++) run(machine, put('k', `${at}`))
    const old = range(watched, { revision: 2 })
    expect(lookups(machine.answerInSteps(old, anonymous)).most).toBeLessThan(1000)
    expect(machine.answer(old)).toMatchObject({ entries: [{ version: 1 }] })
  })

  test('a page at an old revision', () => {
    const machine = filled(3000, sizes)
    const page = { kind: 'page', keys: all, revision: 2000, limit: 10, keysOnly: false } as const
    expect(lookups(machine.answerInSteps(page, anonymous)).all).toBeLessThan(100)
    const { entries } = machine.answer(range(all, { limit: 10 })) as { entries: unknown }
    const answer = decodeStoreResult(machine.query(encodeStoreRequest(page)))
    expect(answer).toMatchObject({ entries, more: true })
  })

  test('a remote watch of one revision, in many answers', () => {
    const measure = (count: number) => {
      const machine = filled(count, { ...sizes, changesBytes: 1000 } as typeof tiny)
      const { revision } = run(machine, revoke) as { revision: number }
      function* watched(): Steps<void> {
        let seen = 0
        for (let from: HistoryPosition = { revision, skip: 0 }; from.revision === revision; yield) {
          const result = yield* machine.answerInSteps(
            { kind: 'changes', keys: all, from },
            anonymous,
          )
          if (result.kind !== 'changes') throw new Error(result.kind)
          seen += result.changes.length
          from = result.next
        }
        expect(seen).toBe(count)
      }
      return lookups(watched()).all
    }
    expect(measure(3000)).toBeLessThan(12 * measure(300))
  })

  test('a watch in this process, which still gets the whole revision', () => {
    const machine = filled(25_000)
    const watch = machine.watches.open({ ...defaultWatch, withPrevious: true }, () => {})
    run(machine, remove(all))
    expect([watch.takeListed()?.kind, watch.takeListed()?.kind]).toEqual(['searching', 'searching'])
    const message = watch.takeListed()
    const changes = message?.kind === 'changes' ? message.changes : []
    expect(changes.length).toBe(25_000)
    expect(changes.at(-1)).toMatchObject({ kind: 'delete', previous: { modRevision: 25_001 } })
    expect(watch.takeListed()).toBeNull()
  })
})

describe('large values', () => {
  const machine = new StoreMachine()
  for (const name of 'abcde') run(machine, put(name, 'x'.repeat(400_000)))
  const ask = (one: StoreQuery) => finish(machine.queryInSteps(encodeStoreRequest(one), 1_500_000))

  test('an answer beyond the limit is refused before it is built', () => {
    expect(() => ask(range(prefix('')))).toThrow(AnswerTooLarge)
    expect(() => ask(transaction(...Array(9000).fill(range(key('a')))))).toThrow('at least 36')
    expect(ask(range(prefix(''), { keysOnly: true })).length).toBeLessThan(100)
  })

  test('a page has only as many as fit', () => {
    const page = ask({ kind: 'page', keys: prefix(''), revision: 0, limit: 100, keysOnly: false })
    expect(decodeStoreResult(page)).toMatchObject({ entries: { length: 2 }, more: true })
  })
})

describe('many leases', () => {
  test('are not read at a change of role, and all end in time', () => {
    const machine = new StoreMachine()
    for (let id = 1n; id <= 20_000n; id++) machine.execute(grant(id), 1)
    machine.lead(1)
    expect(machine.answer({ kind: 'lease', leaseId: 20_000n })).toMatchObject({
      remainingMs: 10_000,
    })
    machine.tick(0)
    expect(machine.hasLeasesDue).toBe(true)
    let [now, next, most] = [0, () => {}, 0]
    const proposed: (() => void)[] = []
    new StoreUpkeep(machine, Infinity, 2 ** 31).start({
      now: () => now,
      after: (ms, action) => {
        next = () => {
          now += ms
          action()
        }
        return () => {}
      },
      isLeader: () => true,
      propose: (one, done) => {
        proposed.push(() => {
          machine.execute(one, 1)
          done()
        })
      },
    })
    for (let turn = 0; machine.describe().leases > 0 && now < 60_000; turn++) {
      next()
      most = Math.max(most, proposed.length)
      if (now < 10_000) expect(proposed).toEqual([])
      if (turn % 3 === 0) for (const commit of proposed.splice(0)) commit()
    }
    expect(most).toBe(512)
    expect(now).toBeLessThan(12_000)
  })

  test('do not end while their renewals wait for a long command', () => {
    const machine = filled(20, tiny)
    machine.lead(1)
    const steps = machine.executeInSteps(remove(prefix('')), 1, anonymous)
    steps.next()
    for (let ms = 0; ms < 20_000; ms += 250) expect(machine.tick(ms)).toEqual([])
    finish(steps)
    expect(machine.answer({ kind: 'renewLease', leaseId: 1n })).toMatchObject({ kind: 'lease' })
  })
})

test('defragmenting frees the memory of compacted changes', () => {
  const machine = filled(3000, { ...tiny, blockUnits: 128 })
  const { revision } = run(machine, revoke, put('a')) as { revision: number }
  run(machine, { kind: 'compact', revision })
  expect(machine.describe().heldBytes).toBeGreaterThan(400_000)
  finish(machine.defragment())
  expect(machine.describe().heldBytes).toBeLessThan(3000)
})

test('sorting in steps is stable, and yields', () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(5), fc.nat())), (items) => {
      const compare = vi.fn((a: [number, number], b: [number, number]) => a[0] - b[0])
      const steps = sorted([...items], compare, new Pace(1))
      let step = steps.next()
      for (; step.done !== true; step = steps.next()) {
        expect(compare.mock.calls.length).toBeLessThanOrEqual(3)
        compare.mockClear()
      }
      expect(step.value).toEqual([...items].sort(compare))
    }),
  )
})
