/** Calls of etcd's API wait while the member's users may be outdated, also without a token. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { EtcdClient, openMember } from './client.ts'

test('a call for root waits for the current users, and the status never waits', async () => {
  const { server, store, port } = await openMember()
  const client = new EtcdClient(port)
  onTestFinished(() => server.close().then(() => client.close()))
  await client.put('key', 'value')
  const waits = vi.spyOn(store.guard, 'mustWait').mockImplementation((need) => need === 'root')
  let hasEnded = false
  const types = ['DefragmentRequest', 'DefragmentResponse'] as const
  const outcome = client
    .call('Maintenance/Defragment', types, {})
    .catch((error) => error)
    .finally(() => {
      hasEnded = true
    })
  await waitFor('repeated checks', () => hasEnded || waits.mock.calls.length > 4)
  await client.put('key', 'a call for users does not wait')
  expect(hasEnded).toBe(false)
  waits.mockImplementation(() => true)
  await client.call('Maintenance/Status', ['StatusRequest', 'StatusResponse'], {})
  waits.mockRestore()
  expect(await outcome).not.toBeInstanceOf(Error)
})
