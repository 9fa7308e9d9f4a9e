/** Keys that expire, and counters, in the store's state machine. */

import { expect, test, vi } from 'vitest'
import { utf8Encode as bytes, utf8Decode } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import {
  ActiveFeatures,
  ProgramOutdated,
  SessionMachine,
} from '../../src/consensus/state-machine/index.ts'
import {
  type AccessChange,
  accessFeature,
  clusterMember,
  decodeStoreResult,
  defaultRange,
  encodeStoreRequest,
  everyKey,
  expiryFeature,
  initialStoreFeatures,
  type KeyRange,
  keysWithPrefix,
  type Principal,
  type RangeResult,
  type StoreCommand,
  StoreMachine,
  withRevision,
} from '../../src/store/machine/index.ts'
import { withTimestamp } from '../../src/store/machine/timestamps.ts'
import { context, increment, Leader, one, put, stateOf } from './dated-store.ts'

test.each([1, 2, 3])('keys end like those of a model, also after snapshots (seed %i)', (seed) => {
  const random = new Random(seed)
  const leader = new Leader([expiryFeature], { blockUnits: 64, leafKeys: 4, stepWork: 8 })
  let follower = new StoreMachine()
  follower.restore(leader.snapshot())
  const ends = new Map<string, number>()
  const next = (): StoreCommand => {
    const [name, ttlMs] = [`k${random.integer(0, 59)}`, 10 * random.integer(1, 40)]
    const choice = random.integer(0, 9)
    if (choice === 0) {
      for (const key of ends.keys()) if (key.startsWith(name)) ends.delete(key)
      return { kind: 'delete', keys: keysWithPrefix(bytes(name)), withPrevious: false }
    }
    if (choice === 1) return { ...put(name, undefined, '0'), leaseId: null }
    if (choice === 2) {
      if (!ends.has(name)) ends.set(name, leader.dateMs + ttlMs)
      return increment(name, 1, ttlMs)
    }
    ends.set(name, choice === 3 ? Infinity : leader.dateMs + ttlMs)
    const success = [put(name, choice === 3 ? undefined : ttlMs, '0')] as const
    return choice === 4 ? { kind: 'transaction', conditions: [], success, failure: [] } : success[0]
  }
  for (let step = 0; step < 2000; step++) {
    // The clock is sometimes set back.
    leader.dateMs += random.chance(0.02) ? 10 * random.integer(-10, 30) : 10 * random.integer(0, 1)
    for (const [name, endMs] of ends) if (endMs <= leader.dateMs) ends.delete(name)
    const entry = leader.entryOf(next())
    expect(follower.apply(entry, context).join()).toBe(leader.apply(entry, context).join())
    expect(leader.names().join()).toBe([...ends.keys()].sort().join())
    if (step % 100 !== 0) continue
    expect(stateOf(follower)).toBe(stateOf(leader))
    follower = new StoreMachine()
    follower.restore(leader.snapshot())
    expect(follower.describe().bytes).toBe(leader.describe().bytes)
  }
})

test('a busy key rarely leaves the Map of expiries, whose bucket would grow each time', () => {
  const machine = new Leader()
  const entries = [put('busy', 10), put('busy', 20), put('busy')].map((one) => machine.entryOf(one))
  const spy = vi.spyOn(Map.prototype, 'delete')
  for (let round = 0; round < 5000; round++) for (const one of entries) machine.apply(one, context)
  const deletions = spy.mock.calls.filter(([key]) => key === 'busy').length
  spy.mockRestore()
  expect(deletions).toBeGreaterThan(0)
  expect(deletions).toBeLessThan(10)
})

test('a snapshot lists the expiries in the order of their last puts, as in all releases', () => {
  const machine = new Leader()
  for (const name of 'abcdeacc') machine.run(put(name, 10))
  machine.run(put('d'))
  expect(machine.snapshotHeader().expiries?.map(({ key }) => key)).toEqual([...'beac'])
})

test('a query gets the published expiries, and a command cannot ask for them', () => {
  const machine = new Leader([expiryFeature], { blockUnits: 64, leafKeys: 4, stepWork: 8 })
  for (const command of [put('a', 10), put('b'), put('c', 30)]) machine.run(command)
  const range = { ...defaultRange, withExpiries: true }
  const lifetimes = () => {
    const answer = machine.query(encodeStoreRequest({ ...range, kind: 'page' }))
    const { entries, dateMs = 0 } = decodeStoreResult(answer) as RangeResult
    return entries.map(({ expiresAt = Infinity }) => expiresAt - dateMs).join()
  }
  const success = [put('a'), put('b', 20), put('c', 40)]
  const entry = machine.entryOf({ kind: 'transaction', conditions: [], success, failure: [] })
  const meanwhile = Array.from(machine.applyInSteps(entry, context), lifetimes)
  expect([...new Set(meanwhile), lifetimes()]).toEqual(['10,Infinity,30', 'Infinity,20,40'])
  expect(machine.run(range)).toMatchObject({ code: 'malformed' })
})

test('many keys end in steps, and in revisions of a limited size', () => {
  const machine = new Leader()
  for (let at = 0; at < 5500; at++) machine.run(put(`a long name for the key ${at}`, 5))
  const restored = new Leader()
  restored.restore(machine.snapshot())
  restored.dateMs += 5
  const { revision } = restored.describe()
  const steps = [...restored.applyInSteps(restored.entryOf({ kind: 'expire' }), context)]
  expect(steps.length).toBeGreaterThan(1)
  expect(restored.describe()).toMatchObject({ keys: 0, revision: revision + 6 })
})

test('a read waits only for its own overdue keys, and not for those that end later', () => {
  const machine = new Leader()
  for (const command of [put('a/1', 10), put('a/2', 20), put('b')]) machine.run(command)
  const delayOf = (keys: KeyRange) =>
    machine.delayQuery(encodeStoreRequest({ ...defaultRange, keys }))
  machine.dateMs += 9
  expect(delayOf(everyKey)).toBeNull()
  machine.dateMs += 1
  expect([one('a/2'), keysWithPrefix(bytes('b'))].map(delayOf)).toEqual([null, null])
  const waits = [one('a/1'), everyKey].map(delayOf)
  expect(waits.map((isOver) => isOver?.())).toEqual([false, false])
  machine.run({ kind: 'expire' })
  machine.dateMs += 10
  expect(waits.map((isOver) => isOver?.())).toEqual([true, true])
})

test('a read does not end its wait in the middle of an expiry, nor skip it', () => {
  const machine = new Leader([expiryFeature], { blockUnits: 64, leafKeys: 4, stepWork: 1 })
  for (const command of [put('early', 10), put('late', 20)]) machine.run(command)
  const delayOf = (name: string) =>
    machine.delayQuery(encodeStoreRequest({ ...defaultRange, keys: one(name) }))
  machine.dateMs += 10
  const early = delayOf('early')
  const steps = machine.applyInSteps(machine.entryOf({ kind: 'expire' }), context)
  while (machine.expiryClock.hasOverdueKeys) expect(steps.next().done).toBe(false)
  expect(early?.()).toBe(false)
  machine.dateMs += 10
  const late = delayOf('late')
  Array.from(steps)
  expect([early?.(), late?.()]).toEqual([true, false])
  machine.run({ kind: 'expire' })
  expect(late?.()).toBe(true)
})

test('a command finds a key expired whose put the leader had not applied yet', () => {
  const machine = new Leader()
  const first = machine.entryOf(put('token', 100))
  machine.dateMs += 150
  for (const entry of [first, machine.entryOf(put('other'))]) machine.apply(entry, context)
  expect(machine.names()).toEqual(['other'])
})

test("only the leader's date counts, and other commands stay as they are", () => {
  const machine = new Leader()
  machine.run(put('token', 1000))
  const plain = encodeStoreRequest(put('other'))
  expect(machine.stamped(plain)).toBe(plain)
  machine.apply(machine.stamped(withTimestamp(bytes(''), plain, machine.dateMs + 5000)), context)
  expect(machine.names()).toEqual(['other', 'token'])
  const undated = encodeStoreRequest(put('undated', 1000))
  for (const entry of [undated, undated.subarray(2)]) {
    expect(decodeStoreResult(machine.apply(entry, context))).toMatchObject({ code: 'malformed' })
  }
})

test('until their activation, the new commands are malformed and snapshots are as before', () => {
  const machine = new Leader([])
  const transaction = { conditions: [], success: [], failure: [put('a', 1)] }
  const commands: StoreCommand[] = [
    put('a', 1),
    { kind: 'batch', puts: [put('a', 1)] },
    { kind: 'transaction', ...transaction },
    increment('b'),
    { kind: 'expire' },
  ]
  for (const command of commands) expect(machine.run(command)).toMatchObject({ code: 'malformed' })
  expect(stateOf(machine)).toBe(stateOf(new StoreMachine()))
  machine.features.activate(machine.features.offered.known)
  for (const command of commands) expect(machine.run(command)?.kind).not.toBe('error')
  class EarlierStore extends StoreMachine {
    override readonly features = new ActiveFeatures(initialStoreFeatures)
  }
  expect(() => new EarlierStore().restore(machine.snapshot())).toThrow(ProgramOutdated)
})

test('a restored backup keeps the dates of its keys', () => {
  const [machine, restored] = [new Leader(), new Leader([])]
  for (const command of [put('early', 10), put('late', 20)]) machine.run(command)
  new SessionMachine(restored).restore(withRevision(new SessionMachine(machine).snapshot(), 99))
  restored.dateMs += 10
  restored.run({ kind: 'expire' })
  expect(restored.names()).toEqual(['late'])
})

test('expiries count for the quota, and a full store deletes its overdue keys', () => {
  const machine = new Leader()
  machine.run({ kind: 'setQuota', quotaBytes: 1000 })
  const results = [1, 2, 3, 4, 5].map((at) => machine.run(put(`${at}`, 10))?.kind)
  expect(results).toEqual(['put', 'put', 'put', 'put', 'error'])
  machine.dateMs += 10
  machine.run({ kind: 'expire' })
  expect(machine.describe()).toMatchObject({ keys: 0, isFull: false })
})

test.each<[string, number, number | string]>([
  ['41', 1, 42],
  [' -7\r\n', -3, -10],
  ['007', 0, 7],
  ['-0', 0, 0],
  [`${Number.MAX_SAFE_INTEGER}`, 1, 'unsafeSum'],
  ['-2', Number.MIN_SAFE_INTEGER, 'unsafeSum'],
  ['9007199254740993', -5, 'notInteger'],
  ...['', '"1"', '1.5', '1e3', '0x10', '1 2', 'null'].map((text): [string, number, string] => {
    return [text, 1, 'notInteger']
  }),
])('increment of %j by %d gives %j', (text, by, expected) => {
  const machine = new Leader()
  machine.run(put('count', undefined, text))
  const isSum = typeof expected === 'number'
  expect(machine.run(increment('count', by))).toMatchObject({ [isSum ? 'sum' : 'code']: expected })
  const [entry] = machine.page(one('count'), machine.describe().revision, 1)
  expect(utf8Decode(entry?.value as Uint8Array)).toBe(isSum ? `${expected}` : text)
})

test('a user needs to read and write a counter, and to write a key that expires', () => {
  const machine = new Leader([accessFeature])
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: '' },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'addUser', user: 'app', passwordHash: '' },
    { action: 'addRole', role: 'app' },
    { action: 'grantRole', user: 'app', role: 'app' },
    ...(['read', 'write', 'readWrite'] as const).map((type) => {
      return { action: 'grantPermission', role: 'app', type, keys: one(type) } as const
    }),
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) machine.run({ kind: 'access', change }, clusterMember)
  const app: Principal = { kind: 'user', name: 'app', passwordRevision: 0 }
  machine.features.activate(machine.features.offered.known)
  const kinds = (commandOf: (name: string) => StoreCommand) => {
    return ['read', 'write', 'readWrite'].map((name) => machine.run(commandOf(name), app)?.kind)
  }
  expect(kinds((name) => increment(name))).toEqual(['error', 'error', 'sum'])
  expect(kinds((name) => put(name, 10))).toEqual(['error', 'put', 'put'])
  machine.dateMs += 10
  machine.run({ kind: 'expire' }, clusterMember)
  expect(machine.names()).toEqual([])
})

test('a refund changes nothing until its feature is active, as on an older member', () => {
  const machine = new Leader()
  machine.run(increment('count', 5, 10))
  machine.dateMs += 10
  const before = stateOf(machine)
  const refund = { kind: 'increment', key: bytes('count'), by: -1, ifExists: true } as const
  expect(machine.run(refund)).toMatchObject({ code: 'malformed' })
  expect(stateOf(machine)).toBe(before)
  machine.features.activate(machine.features.offered.known)
  expect(machine.run(refund)).toMatchObject({ code: 'keyNotFound' })
  expect(machine.names()).toEqual([])
})
