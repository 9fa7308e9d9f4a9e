/** The warning that writes to the log wait for the thread pool. */
import { execFileSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, read, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ThreadPoolWatch } from '../../src/api/open-server/thread-pool.ts'
import { openStore } from '../../src/index.ts'

test('a write that waits for a full pool causes a warning with the remedy', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-pool-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, dataDir: join(directory, 'a') }
  const store = await openStore({ ...place, bootstrap: true, timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  await store.put('k', 1)
  // Each read of an empty pipe keeps a thread.
  execFileSync('mkfifo', [join(directory, 'pipe')])
  const pipe = openSync(join(directory, 'pipe'), 'r+')
  const reads = Array.from({ length: 128 }, () => {
    return new Promise((resolve) => read(pipe, Buffer.alloc(1), 0, 1, null, resolve))
  })
  const put = store.retry(() => store.put('k', 2))
  const text = await new Promise((resolve) => {
    store.server.on('warning', ({ code, text }) => code === 'THREAD_POOL' && resolve(text))
    setTimeout(resolve, 30_000).unref()
  })
  writeSync(pipe, Buffer.alloc(reads.length))
  await Promise.all([...reads, put])
  closeSync(pipe)
  expect(text).toContain('with a larger UV_THREADPOOL_SIZE')
})

test.each([
  { isWriting: true, jobMs: 1, count: 0 },
  { isWriting: false, jobMs: 5000, count: 0 },
  { isWriting: true, jobMs: 5000, count: 2 },
])('%o: that many warnings in 100 s', ({ isWriting, jobMs, count }) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const warn = vi.fn()
  const watch = new ThreadPoolWatch(warn, (done) => setTimeout(done, jobMs))
  watch.writeBegan()
  if (!isWriting) watch.writeEnded()
  vi.advanceTimersByTime(100_000)
  expect(warn).toHaveBeenCalledTimes(count)
  expect(vi.getTimerCount() > 0).toBe(isWriting)
})
