/** The digest of a command depends on what it has changed, and not on how it is written. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { finish } from '../../src/base/steps.ts'
import { type Action, memberWith } from './runner.ts'

const row = (id: number) => ({ id, name: `row ${id}`, tags: ['a'] })
const rows = (length: number) => Array.from({ length }, (_, id) => row(id))

const initial = () => ({
  count: 1,
  user: row(7),
  list: rows(20),
  grid: Array(50).fill(0),
  map: new Map(rows(5).map((one) => [one.id, one])),
  set: new Set('abc'),
  at: new Date(5),
  large: [rows(20), rows(20)],
})

function digestOf(command: Action): number | undefined {
  const member = memberWith(initial)
  member.command((state) => void command(state))
  return member.changes
}

/** Each row has commands with the same effect, which differs from that of all other rows. */
const rewritten: Record<string, Action[]> = {
  nothing: [
    () => {},
    (state) => state.count++ && state.count--,
    (state) => (state.list = [...state.list]),
    (state) => (state.map = new Map(state.map)),
    (state) => (state.user = structuredClone(state.user)),
    (state) => (state.user.other = undefined),
  ],
  'two fields': [
    (state) => Object.assign(state.user, { id: 8, name: 'Ada' }),
    (state) => Object.assign(state.user, { name: 'Ada', id: 8 }),
    (state) => (state.user = { ...state.user, id: 8, name: 'Ada' }),
  ],
  'a deleted field': [
    (state) => delete state.user.name,
    (state) => (state.user = { id: 7, tags: state.user.tags }),
  ],
  'a new element': [
    (state) => state.list.push(row(20)),
    (state) => (state.list = [...state.list, row(20)]),
    (state) => (state.list[20] = { tags: ['a'], name: 'row 20', id: 20 }),
  ],
  'a new first element': [
    (state) => state.list.unshift(row(20)),
    (state) => (state.list = [row(20), ...state.list]),
  ],
  'a removed element': [
    (state) => state.list.splice(9, 1),
    (state) => (state.list = state.list.filter(({ id }: { id: number }) => id !== 9)),
    (state) => Array.prototype.splice.call(state.list, 9, 1),
  ],
  'another removed element': [(state) => state.list.splice(10, 1)],
  'a queue': [
    (state) => state.list.push(row(20)) && state.list.shift(),
    (state) => (state.list = [...state.list.slice(1), row(20)]),
  ],
  'a batch from a queue': [
    (state) => state.list.splice(0, 12) && state.list.push(row(20)),
    (state) => (state.list = [...state.list.slice(12), row(20)]),
  ],
  'a changed element': [
    (state) => (state.list[9].name = 'Ada'),
    (state) => (state.list = state.list.with(9, { ...state.list[9], name: 'Ada' })),
  ],
  'a new order': [
    (state) => state.list.reverse(),
    (state) => (state.list = state.list.toReversed()),
  ],
  'a cell': [(state) => (state.grid[7] = 1), (state) => (state.grid = state.grid.with(7, 1))],
  'the next cell': [(state) => (state.grid[8] = 1)],
  'a value of a Map': [
    (state) => (state.map.get(2).name = 'Ada'),
    (state) => state.map.set(2, { ...state.map.get(2), name: 'Ada' }),
  ],
  'a new key': [
    (state) => state.map.set(9, 1),
    (state) => (state.map = new Map([...state.map, [9, 1]])),
  ],
  'a key of another type': [(state) => state.map.set('9', 1)],
  'a moved key': [
    (state) => state.set.delete('a') && state.set.add('a'),
    (state) => (state.set = new Set('bca')),
  ],
  'an emptied Map': [(state) => state.map.clear(), (state) => (state.map = new Map())],
  'a time': [(state) => state.at.setTime(6), (state) => (state.at = new Date(6))],
  'a shared object': [(state) => (state.other = state.large[0])],
  'another shared object': [(state) => (state.other = state.large[1])],
}

test.each(Object.keys(rewritten))('%s has one digest', (name) => {
  expect(new Set(rewritten[name]?.map(digestOf)).size).toBe(1)
})

test('different changes have different digests', () => {
  const digests = Object.values(rewritten).map(([first]) => digestOf(first as Action))
  expect(new Set(digests).size).toBe(digests.length)
})

test('a constant counts the same on a server that has it once, and on one that has copies', () => {
  const paid = { name: 'paid' }
  const digests = [() => paid, () => ({ ...paid })].map((status) => {
    const member = memberWith(() => ({ orders: [1, 2].map(() => ({ status: status() })), log: [] }))
    member.command(({ orders, log }) => {
      orders[0].status = orders[0].status.name && orders[1].status
      log.push(orders[1].status)
    })
    return member.changes
  })
  expect(digests[0]).toBe(digests[1])
})

test.each<[string, Action]>([
  ['a reference to a large object', (state) => state.list.push({ group: state.group })],
  ['a batch from a queue', (state) => state.list.splice(0, 12) && state.list.push({})],
  ['a new first element', (state) => state.list.unshift({}) && state.list.pop()],
])('%s takes no time for the rest of the state', (_, command) => {
  const member = memberWith(() => ({}))
  member.command(
    (state) => void Object.assign(state, { list: rows(2000), group: { ...rows(2000) } }),
  )
  member.command(command)
  const keys = vi.spyOn(Object, 'keys')
  onTestFinished(() => keys.mockRestore())
  member.command(command)
  expect(keys.mock.results.flatMap(({ value }) => value).length).toBeLessThan(500)
})

test('a later snapshot of the program leaves the digest of a migration as it was', () => {
  const digests = [{}, { snapshot: () => [], restore: initial }].map((own) => {
    const migrate = { 2: (state: { count: number }) => void state.count++ }
    const { runner } = memberWith(initial, { version: 2, migrate, ...own })
    const { features } = runner
    const names = features.known.names.filter((name) => !name.includes('own snapshot'))
    const older = memberWith(initial)
    runner.restore(older.runner.snapshot())
    features.activate({ version: 2, names, initialStates: older.initialStates })
    finish(features.hooks?.afterActivation(2) as never)
    return runner.runningDigest()?.changes
  })
  expect(new Set([0, ...digests]).size).toBe(2)
})
