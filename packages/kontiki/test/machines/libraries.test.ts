/** Common libraries do the same inside a command or query as on plain objects. */
// biome-ignore-all lint/suspicious/noAssignInExpressions: most commands here are one assignment.
import { createRequire } from 'node:module'
import { describe, expect, test } from 'vitest'
import { withEntryTime } from '../../src/base/entry-time.ts'
import { observed } from '../api/any-values.ts'
import { type Action, memberWith } from './runner.ts'

const load = createRequire(import.meta.url)
const [_, dayjs, { dequal }, { produce }, { DateTime }, { z }] = [
  'lodash',
  'dayjs',
  'dequal',
  'immer',
  'luxon',
  'zod',
].map((name) => load(name))
const rfdc = load('rfdc')()

const newRow = () => ({
  n: 1,
  at: new Date(1234),
  tags: new Set(['a']),
  map: new Map([['k', { m: 1 }]]),
  list: [{ n: 2 }, { n: 1 }],
})

const [equal, later] = [newRow(), { ...newRow(), at: new Date(1235) }]
const schema = z.object({
  at: z.date(),
  tags: z.set(z.string()),
  map: z.map(z.string(), z.object({ m: z.number() })),
  list: z.array(z.any()),
})
const stamped = z.object({ n: z.number(), createdAt: z.date().default(() => new Date()) })

const uses: Record<string, Action> = {
  structuredClone: (row) => structuredClone({ row, again: row.list }),
  'structuredClone after a change': (row) => row.list.push(row.at) && structuredClone(row),
  rfdc: (row) => rfdc(row),
  'rfdc and a date of the copy': (row) => rfdc(row).at.getTime(),
  'lodash.cloneDeep': (row) => _.cloneDeep(row),
  'lodash.merge': (row) => _.merge(row, { list: [{ x: 1 }] }),
  'lodash.set': (row) => _.set(row, 'a.b[2]', 1),
  'lodash.sortBy': (row) => _.sortBy(row.list, 'n'),
  'lodash.remove': (row) => _.remove(row.list, { n: 2 }),
  'lodash.isEqual': (row) => [_.isEqual(row, equal), _.isEqual(row, later), _.isEmpty(row.map)],
  dequal: (row) => [dequal(row, equal), dequal(row, later)],
  zod: (row) => schema.parse(row),
  immer: (row) => produce(row.list, (list: { n: number }[]) => void list.push({ n: 5 })),
  'immer twice': (row) => {
    for (const n of [5, 6]) row.list = produce(row.list, (list: object[]) => void (list[0] = { n }))
  },
  dayjs: (row) => dayjs(row.at).add(1, 'ms').toDate(),
  luxon: (row) => DateTime.fromJSDate(row.at, { zone: 'utc' }).plus({ days: 1 }).toISO(),
  JSON: (row) => JSON.stringify(row),
  'the constructors of Map and Set': (row) => [new Map(row.map), new Set(row.tags), [...row.tags]],
  'methods of arrays': (row) =>
    []
      .concat(row.list, [row.list] as never)
      .flat()
      .toReversed(),
}

if ('union' in Set.prototype) {
  uses['methods of sets and iterators'] = (row) => [
    row.tags.union(new Set(['b'])),
    Object(new Set(['b'])).union(row.tags),
    row.map.values().toArray(),
  ]
}

describe.each(Object.keys(uses))('%s', (name) => {
  const use = uses[name] as Action

  test('in a command', () => {
    const command: Action = (state) => void (state.copy = use(state.row))
    const [member, plain] = [memberWith(() => ({ row: newRow() })), { row: newRow() }]
    member.command(command)
    command(plain)
    expect(observed(member.state)).toEqual(observed(plain))
  })

  test('in a query', () => {
    const member = memberWith(newRow)
    expect([member.query(use), member.state]).toEqual([use(newRow()), newRow()])
  })
})

test.each<[string, Action]>([
  ['dayjs', () => dayjs().toDate()],
  ['luxon', () => DateTime.now().toJSDate()],
  ['a default of zod', (row) => stamped.parse(row).createdAt],
  ['a command with rfdc', (row) => +rfdc(row).at === 1234 && new Date()],
  ['a command that uses a copy of rfdc first', (row) => rfdc(row).at.getTime() && new Date()],
  ['a command with dequal', (row) => !dequal(row, later) && new Date()],
])("%s gets the entry's time", (_name, command) => {
  expect(memberWith(newRow).command(command)).toEqual(new Date(5000))
})

test('a run that cannot be undone has the replaced class, with which dequal works', () => {
  const entry = { index: 1, dateMs: 5000, seed: new Uint8Array() }
  expect(withEntryTime(entry, () => [dequal(equal, later), new Date()])).toEqual([
    false,
    new Date(5000),
  ])
})
