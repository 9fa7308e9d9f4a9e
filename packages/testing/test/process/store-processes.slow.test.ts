/** The class with which tools and tests run `kontiki serve`. */
import { existsSync } from 'node:fs'
import { connectStore } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { StoreProcesses } from '../../src/process/index.ts'

test('a server is started again on its data, and nothing is left afterwards', async () => {
  const cluster = await StoreProcesses.onFreePorts(['a'])
  onTestFinished(() => cluster.remove())
  const store = connectStore({ servers: cluster.list(), timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  await cluster.startAll()
  await store.put('color', 'green')
  await cluster.stop('a', 'SIGKILL')
  const server = await cluster.start('a')
  expect(await store.get('color')).toMatchObject({ value: 'green' })
  await cluster.remove()
  expect([server.isRunning, existsSync(cluster.folder)]).toEqual([false, false])
})
