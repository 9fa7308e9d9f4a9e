/** A different time or runtime does not stop an unchanged program, in simulated time. */
import { afterEach, expect, test, vi } from 'vitest'
import { createClockWatch } from '../../src/calls/index.ts'
import { defineMachine } from '../../src/index.ts'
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

test('a program that stores a rounded time warns, and names the clock', async () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 5000 })
  const program = adding(() => new Date().getUTCSeconds())
  const { cluster, add, restart, warnings } = await start(program)
  await add(3)
  await cluster.sleep(2000)
  vi.setSystemTime(9000)
  expect(await restart(program)).toBe('warns')
  expect(warnings[0]).toContain('a command reads the clock')
})

test('a new time zone causes a warning that names it, and later changes stop again', async () => {
  vi.stubEnv('TZ', 'UTC')
  const program = adding(() => new Date(0).getHours())
  const { cluster, add, restart, warnings } = await start(program)
  await add(3)
  await cluster.sleep(2000)
  vi.stubEnv('TZ', 'Asia/Tokyo')
  expect(await restart(program)).toBe('warns')
  expect(warnings[0]).toMatch(/the runtime has changed .*time zone/)
  expect(await restart(adding(() => new Date(0).getHours() + 1))).toBe('REPLAY_CHANGED')
})

test('a command that compares a type with Date keeps its state', async () => {
  const schema = { type: Date }
  const program = adding(() => (schema.type === Date ? 10 : 0))
  const { add, restart, total } = await start(program)
  await add(3)
  expect(await restart(program)).toBe('serves')
  expect(await total()).toBe(30)
})

test.each<[string, () => Date[], number, string]>([
  ['new Date()', () => [new Date()], 0, 'warns'],
  ['new Date() and a distant date', () => [new Date(), new Date(1e9)], 0, 'warns'],
  ['a past date and a changed fee', () => [new Date(5000)], 1, 'REPLAY_CHANGED'],
  ['deadlines and a changed fee', () => [new Date(9000), new Date(9500)], 1, 'REPLAY_CHANGED'],
])('a command that stores %s', async (_, dates, nextFee, expected) => {
  vi.useFakeTimers({ toFake: ['Date'], now: 5000 })
  const program = (fee: number) => () =>
    defineMachine({
      version: 1,
      state: () => [] as unknown[],
      // A state cannot contain the fake timers' subclass of `Date`, so the dates are cloned.
      commands: { add: (state) => void state.push(fee, structuredClone(dates())) },
    }).create()
  const { client, restart } = await start(program(0))
  await client.propose(['add'] as never)
  vi.setSystemTime(9000)
  expect(await restart(program(nextFee))).toBe(expected)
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
