/** `Date` and `Math.random` inside the commands of `defineMachine`. */
import { type CommandContext, defineMachine } from 'kontiki'
import { expect, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

const builtIns = () => [Date, Date.now, Date.prototype.constructor, Math.random]

/** Applies one command with a fixed stamp, and returns its result. */
function resultOf(run: (state: null, input: never, context: CommandContext) => unknown): unknown {
  const machine = defineMachine({ version: 1, state: () => null, commands: { run } }).create()
  const { features = expect.fail('no features') } = machine
  features.activate({ ...features.known, initialStates: features.hooks?.initialStates() ?? {} })
  const reply = machine.apply([5000, 'AAAA', 'run'], { index: 1, term: 1, timeMs: 0 })
  return (reply as { value: unknown }).value
}

test('all members and all replays get the same time and random numbers', async () => {
  const id = () => `${Date.now()}-${Math.random()}`
  const machine = defineMachine({
    version: 1,
    state: (): unknown[] => [],
    commands: { add: (all) => void all.push(id(), id(), new Date()) },
    queries: { all: (all) => all },
  })
  await using cluster = openCluster(3, { machine })
  await cluster.commands.add()
  await cluster.commands.add()
  const all = await cluster.queries.all()
  expect(new Set(all).size).toBe(6)
  for (const server of cluster.serverIds) cluster.restart(server)
  await cluster.settle()
  expect(await cluster.queries.all()).toEqual(all)
})

test("each way to read the clock gives the entry's time", () => {
  const times = resultOf(() => [Date.now(), new Date(), new Date(Date()), new Date(7)].map(Number))
  expect(times).toEqual([5000, 5000, 5000, 7])
  expect(resultOf(() => [new Date() instanceof Date, new Date().constructor === Date])).toEqual([
    true,
    true,
  ])
})

test('the class Date keeps its identity in a command that does not need the time from it', () => {
  const handlers = new Map([[Date, 'date']])
  const find = () => [handlers.get(Date), handlers.get(new Date(Date.now()).constructor as never)]
  expect(resultOf(find)).toEqual(['date', 'date'])
})

test("a wrapped command gets the entry's time in the ways that the manual names", () => {
  type Command = Parameters<typeof resultOf>[0]
  const wrapped = (command: Command) => resultOf((...given) => command(...given))
  expect(wrapped(() => +new Date(Date.now()))).toBe(5000)
  expect(wrapped((_, __, { dateMs }) => +new Date(dateMs))).toBe(5000)
  const helper = () => new Date()
  expect(resultOf(() => [new Date(), helper()].map(Number))).toEqual([5000, 5000])
})

test('a comment that mentions new Date() does not replace the class', () => {
  // The test runner removes the comments of this file's own functions.
  const commandWith = (code: string) => new Function('real', `return () => ${code}`)(Date)
  expect(resultOf(commandWith('// not new Date()\n Date === real'))).toBe(true)
  expect(resultOf(commandWith('/* not\n new Date() */ Date === real'))).toBe(true)
  expect(resultOf(commandWith("'https://a/*' && +new Date() /* now */"))).toBe(5000)
})

test('Math.random does not change the numbers of context.random', () => {
  const alone = resultOf((_, __, { random }) => [random(), random()])
  const mixed = resultOf((_, __, { random }) => [random(), Math.random() * 0 + random()])
  expect(mixed).toEqual(alone)
})

test('a loop that waits for the clock ends', () => {
  const wait = () => {
    for (const end = Date.now() + 3; Date.now() < end; );
    return Date.now()
  }
  expect(resultOf(wait)).toBe(5003)
})

test('the real clock returns after a command that throws, also for kept functions', () => {
  const before = builtIns()
  let kept = { Date, now: Date.now, at: new Date() }
  const fail = () => {
    kept = { Date, now: Date.now, at: new Date() }
    throw new Error('failed')
  }
  expect(() => resultOf(fail)).toThrow('failed')
  for (const [at, one] of builtIns().entries()) expect(one).toBe(before[at])
  expect([+kept.at, kept.now() > 1e12, new kept.Date().getFullYear() > 2000]).toEqual([
    5000,
    true,
    true,
  ])
})
