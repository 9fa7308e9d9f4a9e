/** A member in a thread reports values that are too large for a message. */
import { expect, onTestFinished, test } from 'vitest'

/** A worker thread needs compiled code. */
const library = new URL('../../dist/index.js', import.meta.url).href
const { openStore } = (await import(library)) as typeof import('../../src/index.ts')

test('a watch reports a value of 3 MiB in its order with small ones', async () => {
  const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', thread: true } as const
  const store = await openStore<string>({ ...place, requestBytesMax: 6 << 20, timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  const changes = store.watch({ prefix: 'catalog/' })
  const lengths = [1, 3 << 20, 3 << 20, 2]
  for (const length of lengths) await store.put('catalog/all', 'x'.repeat(length))
  for (const length of lengths) {
    const { value: change } = await changes.next()
    expect(change?.kind === 'put' && change.entry.value.length).toBe(length)
  }
})
