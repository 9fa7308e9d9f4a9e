/** A slow program changes a job that a fast one replaces all the time. */
import type { Queue } from 'kontiki'
import { expect, test, vi } from 'vitest'
import { open } from '../../../../test/harness/queues.ts'
import { UpdateTurns } from '../../src/store/keys/update-turns.ts'

const debounced = { id: 'all', replace: true, delay: '5s' }
const limit = { timeoutMs: 2000 }

type Call = (queue: Queue) => Promise<unknown>

/** Makes the call in a program that handles its messages only every 60 ms. */
async function callBesideImport(call: Call) {
  const { cluster, ada: importer, bob: web, eve: clock } = open()
  for (const store of [importer, web]) await store.queue('q').add(0, debounced)
  const startMs = cluster.nowMs
  let isOver = false
  const repeat = async (step: () => Promise<unknown>) => {
    while (!isOver && cluster.nowMs - startMs < 4000) await step()
  }
  const loops = [
    repeat(() => importer.queue('q').add(0, debounced)),
    repeat(async () => {
      web.pause()
      await clock.sleep(59)
      web.resume()
      await clock.sleep(1)
    }),
  ]
  const result = await call(web.queue('q')).catch((error) => error)
  const tookMs = cluster.nowMs - startMs
  isOver = true
  await Promise.all(loops)
  return { result, tookMs, windDownMs: cluster.nowMs - startMs - tookMs }
}

function replaceWith(settings: Parameters<Queue['add']>[1]): Call {
  return async (queue) => (await queue.add(1, { ...debounced, ...limit, ...settings })).added
}

const cancel: Call = (queue) => queue.cancel('all', limit)

test.each([
  ['replace', replaceWith({})],
  ['replace with a different place', replaceWith({ delay: 0, priority: 'high' })],
  [
    'replace with keys',
    replaceWith({ if: [{ key: 'k', version: 0 }], do: [{ put: 'k', value: 1 }] }),
  ],
  ['cancel', cancel],
])('%s gets its turn, and then lets the import continue', async (_, call) => {
  const { result, tookMs, windDownMs } = await callBesideImport(call)
  expect(result).toBe(true)
  expect(tookMs).toBeLessThan(1000)
  expect(windDownMs).toBeLessThan(200)
})

test.each([
  ['replace', replaceWith({})],
  ['cancel', cancel],
])('%s keeps its timeout beside a program that never pauses', async (_, call) => {
  vi.spyOn(UpdateTurns.prototype, 'shouldCheckPriority').mockReturnValue(false)
  const { result, tookMs } = await callBesideImport(call)
  expect(result).toMatchObject({ code: 'TIMEOUT', outcome: 'notApplied' })
  expect(String(result)).toContain('other changes of the job came first')
  expect(tookMs).toBeLessThan(limit.timeoutMs + 200)
})
