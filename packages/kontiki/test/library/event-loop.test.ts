/** Pauses of the event loop are measured and reported, by the watch alone and by a server. */
import { afterEach, describe, expect, test } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openServer } from '../../src/index.ts'
import { EventLoopWatch } from '../../src/library/event-loop.ts'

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
      /^the event loop was blocked for \d{3,} ms: after 100 ms, the election /,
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
