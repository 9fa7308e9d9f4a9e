/** A write does not wait in its member for much longer than its client waits for the answer. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { bytesOf, EtcdClient, openMember } from './client.ts'

const key = bytesOf('key')

test.each([
  ['Put', { key }],
  ['Put', { key, prev_kv: true }],
  ['DeleteRange', { key }],
  ['Txn', { success: [{ request_put: { key } }] }],
] as const)("the timeout of a %s follows the call's deadline", async (method, request) => {
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  const client = new EtcdClient(port)
  onTestFinished(() => client.close())
  await client.put('first', '')
  const propose = vi.spyOn(server, 'propose')

  const types = [`${method}Request`, `${method}Response`] as const
  await client.call(`KV/${method}`, types, request as never, { 'grpc-timeout': '4S' })
  const [, settings] = propose.mock.calls.find(([, one]) => one?.session === false) ?? []
  expect(settings?.timeoutMs).toBeLessThanOrEqual(4100)
})
