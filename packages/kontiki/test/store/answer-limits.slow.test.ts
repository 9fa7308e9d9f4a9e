/** Transactions and updates whose responses meet a limit, over real connections. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, openStore } from '../../src/index.ts'

async function start(responseBytesMax?: number) {
  const addresses = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const servers = { a: addresses[0] as string, b: addresses[1] as string }
  const service = responseBytesMax === undefined ? {} : { responseBytesMax }
  const settings = { servers, service, storage: 'memory', timeoutMs: 60_000 } as const
  const [a, b] = await Promise.all([
    openStore({ ...settings, id: 'a' }),
    openStore({ ...settings, id: 'b' }),
  ])
  const client = connectStore({ servers: addresses, timeoutMs: 60_000 })
  onTestFinished(async () => {
    await client.close()
    await Promise.all([a.close(), b.close()])
  })
  return { a, b, client }
}

test('transactions that share an entry are answered despite a small limit', async () => {
  const { a, b, client } = await start(256)
  for (const store of [client, a, b]) {
    const write = () => store.transaction({ do: [{ put: 'key', value: 0 }] })
    const outcomes = new Set<string>()
    await waitFor('a shared entry', async () => {
      const before = a.server.status().lastApplied
      const ended = await Promise.allSettled(Array.from({ length: 200 }, write))
      for (const { status } of ended) outcomes.add(status)
      await a.get('key')
      return a.server.status().lastApplied - before < 100
    })
    expect([...outcomes]).toEqual(['fulfilled'])
  }
})

test('an update whose conflict has too large a result reports that it wrote nothing', async () => {
  const { client } = await start(1024)
  const updated = client.update('key', () => {
    void client.put('key', 'x'.repeat(2000))
    return 'new'
  })
  await expect(updated).rejects.toMatchObject({ code: 'TOO_LARGE', outcome: 'notApplied' })
})
