/** Pauses of the event loop are measured and reported, by the watch alone and by a server. */
import { performance } from 'node:perf_hooks'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { EventLoopWatch, watchEventLoop } from '../../src/api/runtime/event-loop.ts'
import { openServer } from '../../src/index.ts'

let watch: EventLoopWatch | null = null
afterEach(() => {
  watch?.stop()
  watch = null
})

const ms = new Int32Array(new SharedArrayBuffer(4))

/** Blocks the thread like a long computation or a suspended process. */
function block(timeMs: number): void {
  Atomics.wait(ms, 0, 0, timeMs)
}

function watching(options: Partial<ConstructorParameters<typeof EventLoopWatch>[0]> = {}): {
  readonly reports: string[]
  readonly loop: EventLoopWatch
} {
  const reports: string[] = []
  const all = { pauseMs: 100, everyMs: 5, quietMs: 60_000, windowMs: 60_000, ...options }
  const loop = new EventLoopWatch(all, (text) => reports.push(text))
  watch = loop
  loop.start()
  return { reports, loop }
}

describe('an event loop', () => {
  test('that is blocked is reported with the duration', async () => {
    const { reports, loop } = watching()
    block(300)
    await waitFor('it to be told', () => reports.length > 0)
    expect(reports[0]).toMatch(
      /^the event loop was blocked for \d{3,} ms: after 100 ms, the election .* set thread in/,
    )
    expect(loop.status.longestDelayMs).toBeGreaterThanOrEqual(290)
    expect(loop.status.pauses).toBeGreaterThanOrEqual(1)
  })

  test('that is blocked repeatedly is reported rarely, with the number of pauses', async () => {
    const { reports, loop } = watching({ quietMs: 700 })
    let pauses = 0
    await waitFor('a report of several', () => {
      if (loop.status.pauses > pauses || pauses === 0) block(200)
      pauses = Math.max(pauses, loop.status.pauses)
      return reports.some((line) => / \(and [1-9]\d* times since the last report\)/.test(line))
    })
    expect(reports[0]).not.toContain('since the last')
    expect(loop.status.pauses).toBeGreaterThanOrEqual(3)
  })

  test('that is blocked much longer than last reported is reported at once', async () => {
    const { reports, loop } = watching({ pauseMs: 50 })
    block(80)
    await waitFor('the first report', () => reports.length > 0)
    block(2 * loop.status.longestDelayMs + 100)
    await waitFor('the second report', () => reports.length > 1)
  })

  test('that works again has a normal status after a while', async () => {
    const { loop } = watching({ windowMs: 300 })
    block(250)
    await waitFor('the pause to be seen', () => loop.status.longestDelayMs >= 240)
    await waitFor('it to be forgotten', () => loop.status.longestDelayMs < 240)
    expect(loop.status.pauses).toBeGreaterThanOrEqual(1)
  })
})

describe('with an election timeout of 200 ms', () => {
  /** Replaces the clock and the timers. `pass` lets time pass, with or without work. */
  function simulated() {
    const time = { now: 0, idleTime: 0, dueAt: 0, wakeUps: 0, fire: () => {} }
    vi.spyOn(performance, 'now').mockImplementation(() => time.now)
    const timing = Object.getOwnPropertyDescriptor(performance, 'nodeTiming')
    Object.defineProperty(performance, 'nodeTiming', { value: time, configurable: true })
    vi.stubGlobal('setTimeout', (fire: () => void, delayMs: number) => {
      Object.assign(time, { fire, dueAt: time.now + delayMs })
      return { unref: () => 0 }
    })
    const loop = watchEventLoop({ electionTimeoutMinMs: 200 }, () => {})
    loop.start()
    const pass = (lengthMs: number, how: 'idle' | 'busy' | 'blocked'): void => {
      for (const end = time.now + lengthMs; time.now < end; ) {
        time.now += how === 'blocked' ? lengthMs : 1
        if (how === 'idle') time.idleTime += 1
        if (time.now < time.dueAt) continue
        time.wakeUps += 1
        time.fire()
      }
    }
    onTestFinished(() => {
      vi.restoreAllMocks()
      vi.unstubAllGlobals()
      if (timing === undefined) Reflect.deleteProperty(performance, 'nodeTiming')
      else Object.defineProperty(performance, 'nodeTiming', timing)
    })
    return { time, loop, pass }
  }

  test.each([
    ['idle', 100],
    ['busy', 500],
  ] as const)('a loop that is %s for ten seconds is woken %i times', (how, wakeUps) => {
    const { time, loop, pass } = simulated()
    pass(10_000, how)
    expect([time.wakeUps, loop.status.longestDelayMs]).toEqual([wakeUps, 0])
  })

  test.each(['idle', 'busy'] as const)('a pause of a loop that is %s is measured', (how) => {
    const { loop, pass } = simulated()
    for (let phaseMs = 0; phaseMs < 100; phaseMs++) {
      for (const lengthMs of [190, 225]) {
        pass(1000 + phaseMs, how)
        pass(lengthMs, 'blocked')
      }
    }
    expect(loop.status.pauses).toBe(100)
  })
})

test('a server reports pauses of its event loop, and has them in its status', async () => {
  const server = await openServer({
    id: 'a',
    servers: { a: '127.0.0.1:0' },
    storage: 'memory',
    stateMachine: new Counter(),
  })
  try {
    const reports: string[] = []
    server.on('warning', ({ code }) => reports.push(code))
    block(400)
    await waitFor('it to be told', () => reports.includes('EVENT_LOOP'))
    const { eventLoop } = server.status()
    expect(eventLoop?.longestDelayMs).toBeGreaterThanOrEqual(300)
    expect(eventLoop?.pauses).toBeGreaterThanOrEqual(1)
  } finally {
    await server.close()
  }
})
