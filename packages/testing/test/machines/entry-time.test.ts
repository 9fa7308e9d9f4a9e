/** `Date` and `Math.random` inside the commands of `defineMachine`. */
import { isDeepStrictEqual } from 'node:util'
import { type CommandContext, defineMachine } from 'kontiki'
import { expect, onTestFinished, test, vi } from 'vitest'
import { openCluster } from '../../src/index.ts'
import * as otherModule from './today.ts'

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
  const kinds = new Map([[Date, 'date']])
  const find = () => [kinds.get(Date), kinds.get(new Date(Date.now()).constructor as never)]
  expect(resultOf(find)).toEqual(['date', 'date'])
})

const now = () => new Date()
const checked =
  (command: () => unknown) =>
  (...given: []) =>
    command(...given)

class Clock {
  read(): Date {
    return now()
  }
}

const [clock, handlers, steps] = [new Clock(), { stamp: now }, [now]]
const catalog = Array.from({ length: 1000 }, (_, id) => ({ id }))
const services = { time: { clock } }

test.each<[string, () => unknown]>([
  ['a helper', () => now()],
  ['a wrapper', checked(checked(() => new Date()))],
  ['a bound function', clock.read.bind(clock)],
  ['a method', () => clock.read()],
  ['a new instance', () => new Clock().read()],
  ['a table of handlers', () => handlers['STAMP'.toLowerCase() as 'stamp']()],
  ['a list of steps', () => steps.map((step) => step())[0]],
  ['a helper after a large table', () => catalog.at(-1) && now()],
  ['a method after a large table', () => catalog.at(-1) && services.time.clock.read()],
  ['a list of steps after a large table', () => catalog.at(-1) && steps.map((step) => step())[0]],
  ['another module', () => otherModule.today()],
  [
    'a helper beside a function of Node',
    () => isDeepStrictEqual([now()], [new Date(5000)]) && now(),
  ],
])("new Date() gives the entry's time in %s", (_, command) => {
  expect(resultOf(command)).toEqual(new Date(5000))
})

const RealDate = Date
const schema = { type: Date }
const copiers = new Map<unknown, boolean>([[Date, true]])
class Deadline extends Date {}

test.each<[string, () => unknown]>([
  ['instanceof', () => now() instanceof RealDate && new RealDate(0) instanceof Date],
  ['a subclass', () => new Deadline(7) instanceof Date && +new Deadline(7) === 7],
  ['a constructor', () => now().constructor === Date && Date === new RealDate(0).constructor],
  ['a table of constructors', () => copiers.get(now().constructor)],
  ['the class of the global object', () => now().constructor === globalThis.Date],
])('a command whose helper calls new Date() can still test %s', (_, check) => {
  expect(resultOf(() => now() && check())).toBe(true)
})

test('a command that only refers to the class keeps the real one', () => {
  expect(resultOf(() => Object.is(Reflect.get(globalThis, 'Date'), schema.type))).toBe(true)
})

test("a helper gets the entry's time under fake timers, which stay in place", () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 9000 })
  onTestFinished(() => void vi.useRealTimers())
  expect([resultOf(() => +now()), +now()]).toEqual([5000, 9000])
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
