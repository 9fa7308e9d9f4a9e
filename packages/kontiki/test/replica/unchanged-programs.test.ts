/** An unchanged program at a different time or on a new runtime, in simulated time. */
import { afterEach, expect, test, vi } from 'vitest'
import { createClockWatch } from '../../src/api/calls/index.ts'
import { withEntryTime } from '../../src/base/entry-time.ts'
import { ReplayCheck } from '../../src/consensus/replica/replay-check.ts'
import { runnerOf } from '../../src/consensus/state-machine/index.ts'
import { account, start } from './replay-cluster.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

/** An account whose command adds the result of `amount`. */
const adding = (amount: () => number) => () => {
  const machine = account('', {})
  return { ...machine, apply: () => machine.apply({ add: amount() }) }
}

test('a new time zone that changes the state stops the members, until it is undone', async () => {
  vi.stubEnv('TZ', 'UTC')
  const program = adding(() => new Date(0).getHours())
  const { cluster, add, restart } = await start(program)
  await add(3)
  await cluster.sleep(2000)
  vi.stubEnv('TZ', 'Asia/Tokyo')
  expect(await restart(program)).toBe('REPLAY_CHANGED')
  vi.stubEnv('TZ', 'UTC')
  expect(await restart(program)).toBe('serves')
})

test('a new time zone does not stop a program that does not depend on it', async () => {
  vi.stubEnv('TZ', 'UTC')
  const { add, restart } = await start()
  await add(3)
  vi.stubEnv('TZ', 'Asia/Tokyo')
  expect(await restart({})).toBe('serves')
})

test.each([
  ['the clock', { hasReadClock: true, runtime: 0 }, /a command reads the clock/],
  ['the runtime', { hasReadClock: false, runtime: 7 }, /the runtime has changed/],
])("%s excuses a difference only from an earlier release's record", (_, doubts, cause) => {
  const check = new ReplayCheck(runnerOf(account('a', {}) as never), undefined)
  const record = { index: 5, term: 1, results: 1, states: new Map([[1, 1]]), isAgreed: true }
  const digests = [{ name: '', key: 1, digest: 2, bytes: 8, isOfSnapshot: false, ...doubts }]
  const compare = (isBinding: boolean) =>
    check.compare({ ...record, ...doubts, isBinding }, 1, digests)
  expect(compare(false)).toMatch(cause)
  expect(compare(false)).toMatch(/real time.*new Date\(Date.now\(\)\).*context.dateMs/)
  expect(() => compare(true)).toThrow(/in development, you can also delete the data directory/)
})

test('a command that compares a type with Date keeps its state', async () => {
  const schema = { type: Date }
  const program = adding(() => (schema.type === Date ? 10 : 0))
  const { add, restart, total } = await start(program)
  await add(3)
  expect(await restart(program)).toBe('serves')
  expect(await total()).toBe(30)
})

test.each<[string, () => Date[], boolean]>([
  ['new Date()', () => [new Date()], true],
  ['new Date() and a distant date', () => [new Date(), new Date(1e9)], true],
  ['a past date', () => [new Date(5000)], false],
  ['deadlines', () => [new Date(9000), new Date(9500)], false],
])('the watch judges a command that stores %s', (_, command, isRead) => {
  vi.useFakeTimers({ toFake: ['Date'], now: 9000 })
  const watch = createClockWatch()
  const state = watch.run(command)
  watch.inspect(() => state.map((date) => date.getTime()))
  expect(watch.wasRead).toBe(isRead)
})

test.each<[string, () => unknown]>([
  ['Date.now()', () => Date.now()],
  ['new Date()', () => new Date()],
  ['Math.random()', () => Math.random()],
])("the watch notices %s, although it gives the entry's value", (_, command) => {
  const watch = createClockWatch()
  watch.run(() => withEntryTime({ index: 1, dateMs: 0, seed: new Uint8Array() }, 'global', command))
  expect(watch.wasRead).toBe(true)
})

test('the watch ignores a deadline that the clock passes during the replay', () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 5000 })
  const [watch, deadline] = [createClockWatch(), new Date(5001)]
  watch.run(() => deadline.getTime())
  vi.setSystemTime(5001)
  watch.run(() => deadline.getTime())
  expect(watch.wasRead).toBe(false)
})

const years = new Intl.DateTimeFormat('en', { year: 'numeric' })
const RealDate = Date

test.each<[string, () => unknown]>([
  ['Date.now()', () => Date.now()],
  ['arithmetic with new Date()', () => (new Date() as never) / 1000],
  ['new Date() as text', () => `${new Date()}`],
  ['new Date() in JSON', () => JSON.stringify(new Date())],
  ['the start of today', () => new Date().setHours(0, 0, 0, 0)],
  ['an earlier reference to Date', () => new RealDate().getFullYear()],
  ['format(new Date())', () => years.format(new Date())],
  ['format()', () => years.format()],
  ['formatToParts()', () => years.formatToParts()],
  ['Math.random()', () => Math.random()],
])('the watch notices %s', (_, command) => {
  const watch = createClockWatch()
  expect(watch.run(command)).toBeTypeOf(typeof command())
  expect(watch.wasRead).toBe(true)
})

test.each<[string, () => unknown]>([
  ['a date from the input', () => new Date(Date.UTC(2020, 1)).toISOString()],
  ['a date in the future', () => new Date(Date.UTC(9000, 1)).toISOString()],
  ['the identity of Date', () => [RealDate === Date, new Set([RealDate]).has(Date)]],
  ['toJSON of another object', () => Date.prototype.toJSON.call({ toISOString: () => 'text' })],
  ['a formatted date', () => [years.format(0), years.formatToParts(0)]],
  ['instanceof', () => [new RealDate(0) instanceof Date, new Date(0) instanceof RealDate]],
  ['a comparison with Date', () => new Date(0).constructor === Date],
  ['a comparison with an earlier reference', () => new Date(0).constructor === RealDate],
])('the watch neither notices nor changes %s', (_, command) => {
  const watch = createClockWatch()
  expect(watch.run(command)).toEqual(command())
  expect(watch.wasRead).toBe(false)
})

test('the watch restores the built-in objects after a command that throws', async () => {
  const properties = () => [
    Object.getOwnPropertyDescriptor(globalThis, 'Date'),
    ...[Date, Date.prototype, Math, Intl.DateTimeFormat.prototype].map((owner) =>
      Object.entries(Object.getOwnPropertyDescriptors(owner)),
    ),
  ]
  const before = properties()
  expect(() => createClockWatch().run(() => JSON.parse('{'))).toThrow(SyntaxError)
  expect(Date).toBe(RealDate)
  await Promise.resolve()
  expect(properties()).toEqual(before)
})
