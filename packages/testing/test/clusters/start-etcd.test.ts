/** `startEtcd`, as a test suite uses it. */
import { expect, test } from 'vitest'
import { startEtcd } from '../../src/index.ts'

const health = async (url: string): Promise<unknown> => (await fetch(`${url}/health`)).json()

test('starts servers for the clients of etcd, and stops them', async () => {
  const first = await startEtcd()
  const second = await startEtcd()
  expect(await health(first.url)).toMatchObject({ health: 'true' })
  await first.close()
  await expect(health(first.url)).rejects.toThrow('fetch failed')
  const again = await startEtcd({ port: first.port })
  expect(again.url).toBe(first.url)
  expect(await health(again.url)).toMatchObject({ health: 'true' })
  await again.close()
  await second.close()
})
