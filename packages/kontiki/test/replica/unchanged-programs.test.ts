/** A different time or runtime does not stop an unchanged program, in simulated time. */
import { afterEach, expect, test, vi } from 'vitest'
import { createClockWatch } from '../../src/calls/index.ts'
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

const years = new Intl.DateTimeFormat('en', { year: 'numeric' })
const RealDate = Date

test.each<[string, () => unknown]>([
  ['Date.now()', () => Date.now()],
  ['new Date()', () => new Date()],
  ['Date()', () => Date()],
  ['format()', () => years.format()],
  ['formatToParts()', () => years.formatToParts()],
  ['Math.random()', () => Math.random()],
])('the watch notices %s', (_, command) => {
  const watch = createClockWatch()
  expect(watch.run(command)).toBeTypeOf(typeof command())
  expect(watch.wasRead).toBe(true)
})

test.each<[string, () => unknown]>([
  ['a date from the input', () => new Date(Date.UTC(2020, 1))],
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
