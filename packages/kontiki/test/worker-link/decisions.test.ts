/** The decisions of a holder and its workers, with a fake host and fake timers. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { later } from '../../src/api/sharing/directory-holder.ts'
import { findDifferingSetting, identityOf } from '../../src/api/sharing/shared-identity.ts'
import { sendRequest } from '../../src/cluster/worker-link/host-link.ts'
import {
  Attachment,
  connectInProcess,
  type HostLink,
  Workers,
} from '../../src/cluster/worker-link/index.ts'
import type { Features } from '../../src/consensus/state-machine/index.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const pass = (ms = 10) => vi.advanceTimersByTime(ms)
const program = (version: number, ...names: string[]): Features => ({ version, names })
const identity = identityOf('store', {})

/** A directory with a holder. `started` lists the workers that have taken over. */
class Directory {
  active: Features | null = program(1)
  holder!: Workers
  link: HostLink | null = null
  isHung = false
  startMs = 0
  readonly started: string[] = []

  constructor(known: Features = program(1)) {
    this.hold(known, null)
  }

  hold(known: Features, expected: Features | null): void {
    const status = () => ({ features: holder.limit({ known, active: this.active }) })
    const holder = new Workers({ member: { status } } as never, { identity, expected, later })
    const deaf = () => ({ frame: () => {}, closed: () => {} })
    const defer = (callback: () => void) => void (this.isHung || setTimeout(callback, 0))
    this.holder = holder
    this.link = {
      pid: 1,
      connect: (events) => connectInProcess(this.isHung ? deaf : holder.accept, events, defer),
    }
  }

  release(): void {
    this.link = null
    this.holder.release()
  }

  /** Returns the features that the holder would let the cluster activate. */
  allowed(known: Features): Features {
    return this.holder.limit({ known, active: this.active }).known
  }

  attach(
    name: string,
    known: Features | null = program(1),
    handOverTimeoutMs: number | null = 20_000,
  ) {
    const events: string[] = []
    const worker = new Attachment({
      startedAt: Date.now(),
      startMs: this.startMs,
      features: known && { known, active: null },
      handOverTimeoutMs,
      later,
      holders: () => (this.link === null ? [] : [this.link]),
      refusal: () => null,
      start: (expected, done) => {
        if (this.link !== null) return done(Object.assign(new Error(), { code: 'LOCKED' }))
        this.started.push(name)
        this.hold(known ?? program(1), expected)
        done(null)
      },
      reported: () => {},
      failed: (error) => events.push(Reflect.get(error, 'code')),
    })
    worker.begin()
    pass()
    return Object.assign(worker, { events, stop: () => worker.leave(() => events.push('left')) })
  }
}

test('the newest worker takes over, but not one that lacks the active version', () => {
  const directory = new Directory(program(2))
  directory.active = program(2)
  const workers = [2, 2, 1].map((version, at) => directory.attach(`w${at}`, program(version)))
  directory.release()
  pass(1000)
  expect(workers.map(({ state }) => state)).toEqual(['attached', 'holding', 'attached'])
  workers[0]?.close()
  pass(5000)
  expect([directory.holder.hasSuccessor, directory.allowed(program(3))]).toEqual([
    false,
    program(3),
  ])
})

test.each([
  [400, 500],
  [9000, 1100],
])('if a start takes %i ms, the second worker waits %i ms for the newest', (startMs, waitMs) => {
  const directory = Object.assign(new Directory(), { startMs })
  const [, newest] = ['old', 'new'].map((name) => directory.attach(name))
  directory.release()
  newest?.close()
  pass(waitMs - 50)
  expect(directory.started).toEqual([])
  pass(100)
  expect(directory.started).toEqual(['old'])
})

test('a closing worker leaves as soon as the holder no longer relies on it', () => {
  const directory = new Directory()
  const worker = directory.attach('w')
  expect(directory.holder.hasSuccessor).toBe(true)
  worker.stop()
  expect(worker.events).toEqual([])
  pass()
  expect([worker.events, directory.holder.hasSuccessor]).toEqual([['left'], false])
})

test('if the holder has kept its vote, exactly one closing worker takes over', () => {
  const directory = new Directory()
  const workers = ['old', 'new'].map((name) => directory.attach(name))
  directory.holder.close()
  for (const worker of workers) worker.stop()
  pass(3000)
  expect(workers.flatMap(({ events }) => events)).toEqual([])
  directory.release()
  pass(1000)
  expect(workers.flatMap(({ events }) => events)).toEqual(['left', 'left'])
  expect([directory.started, directory.holder.hasSuccessor]).toEqual([['new'], false])
})

test('a worker that keeps running takes over before a newer one that closes', () => {
  const directory = new Directory()
  directory.attach('staying')
  const closing = directory.attach('closing')
  directory.holder.close()
  closing.stop()
  directory.release()
  pass(1000)
  expect([directory.started, closing.events]).toEqual([['staying'], ['left']])
})

test('a holder that hangs delays close up to the limit, and a new worker for 30 s', () => {
  const directory = new Directory()
  const limited = directory.attach('with discovery', program(1), 7000)
  const withoutVote = directory.attach('without discovery', program(1), null)
  directory.isHung = true
  const late = directory.attach('late')
  for (const worker of [limited, withoutVote]) worker.stop()
  pass(6999)
  expect([limited.events, withoutVote.events]).toEqual([[], ['left']])
  pass(1)
  expect([limited.events, late.events]).toEqual([['left'], []])
  pass(23_000)
  expect([late.events, directory.started]).toEqual([['LOCKED'], []])
})

test.each(['a worker', 'a new process'])(
  'after %s takes over, old workers count for 5 s',
  (who) => {
    const directory = new Directory()
    const old = directory.attach('old', program(1))
    directory.attach('new', program(2))
    directory.release()
    old.close()
    if (who === 'a new process') directory.hold(program(2), null)
    pass(4900)
    expect(directory.allowed(program(2))).toEqual(program(1))
    pass(200)
    expect(directory.allowed(program(2))).toEqual(program(2))
  },
)

test('a setting that the release of the holder does not know is no difference', () => {
  const own = identityOf('store', { clusterId: 'one' })
  const { clusterId: _, ...settings } = own.settings
  expect(findDifferingSetting(own, { ...own, settings })).toBeNull()
  expect(findDifferingSetting(own, identity)).toBe('clusterId')
})

test.each([0, 60_000, undefined])("the holder uses a worker's missingVoterMs of %s", (limitMs) => {
  const ready = vi.fn(() => ({ cancel: () => {} }))
  const host = { ready, member: { status: () => ({}) } }
  const holder = new Workers(host as never, { identity, expected: null, later })
  const defer = (callback: () => void) => void setTimeout(callback, 0)
  const link: HostLink = {
    pid: 1,
    connect: (events) => connectInProcess(holder.accept, events, defer),
  }
  const ignored = { opened: () => {}, frame: () => {}, closed: () => {} }
  sendRequest(link, { kind: 'ready', missingVoterMs: limitMs }, ignored)
  pass()
  expect(ready.mock.calls).toEqual([[Infinity, expect.any(Function), limitMs]])
})
