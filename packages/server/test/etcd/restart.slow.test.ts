/** etcd's API on a server that starts again, and has applied nothing of its log yet. */
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { EtcdBackend } from '../../src/etcd/services/backend.ts'
import { etcdError } from '../../src/etcd/services/errors.ts'
import { bytesOf, EtcdClient, openMember, textOf } from './client.ts'

const key = bytesOf('color')

/** Starts a cluster of two servers, and returns when both have applied a change. */
async function begin() {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const [first, second] = await freePorts(2)
  const servers = { a: `127.0.0.1:${first}`, b: `127.0.0.1:${second}` }
  const start = async (id: string, bootstrap = false) => {
    const dataDir = join(workplace.folder, id)
    const { server, port } = await openMember({ id, servers, bootstrap, dataDir })
    const client = new EtcdClient(port)
    const close = async (): Promise<void> => {
      client.close()
      await server.close()
    }
    onTestFinished(close)
    return { server, client, close }
  }
  const [a, b] = await Promise.all([start('a', true), start('b', true)])
  await waitFor('the change', () => a.client.put('color', 'green'))
  for (const { client } of [a, b]) await waitFor('the key', () => client.range({ key }))
  return { a, b, start }
}

test('a server that loses the majority saves the data that it has', async () => {
  const { a, b } = await begin()
  await b.close()
  await waitFor('the loss of the leader', () => a.server.status().leaderId === null)
  expect((await a.client.snapshot()).includes('green')).toBe(true)
})

test('a server that starts without a majority saves no snapshot until it has one', async () => {
  const { a, b, start } = await begin()
  await Promise.all([a.close(), b.close()])
  const { client } = await start('a')
  const refusal = { code: 9, details: expect.stringContaining('kontiki recover') }
  await expect(client.snapshot()).rejects.toMatchObject(refusal)
  await start('b')
  expect((await waitFor('a snapshot', () => client.snapshot())).includes('green')).toBe(true)
})

test('a server that has a leader saves no snapshot if it cannot catch up', async () => {
  const { server, port } = await openMember()
  const client = new EtcdClient(port)
  const confirm = vi.spyOn(EtcdBackend.prototype, 'confirm')
  onTestFinished(async () => {
    confirm.mockRestore()
    client.close()
    await server.close()
  })
  await client.put('color', 'green')
  confirm.mockRejectedValue(etcdError(14, 'request timed out'))
  await expect(client.snapshot()).rejects.toMatchObject({ code: 14 })
})

test('a server that has never had data saves no snapshot', async () => {
  const [first, second] = await freePorts(2)
  const servers = { a: `127.0.0.1:${first}`, b: `127.0.0.1:${second}` }
  const { server, port } = await openMember({ servers })
  const client = new EtcdClient(port)
  onTestFinished(async () => {
    client.close()
    await server.close()
  })
  await expect(client.snapshot()).rejects.toMatchObject({ code: 9 })
})

test('serializable reads never return less than before a restart', async () => {
  const { a, b, start } = await begin()
  await Promise.all([a.close(), b.close()])
  const { client } = await start('a')
  const request = { key, serializable: true }
  const parts = client.stream('KV/RangeStream', ['RangeRequest', 'RangeStreamResponse'])
  parts.send(request)
  parts.end()
  const transaction = client.txn({ success: [{ request_range: request }] })
  const reads = [client.range(request), transaction, parts.next()]
  const timedOut = { code: 14, details: 'etcdserver: request timed out' }
  await Promise.all(reads.map((read) => expect(read).rejects.toMatchObject(timedOut)))
  await start('b')
  expect(await waitFor('an answer', () => client.range(request))).toMatchObject({ count: 1 })
})

test('status, hashes and watches begin at the revision from before a restart', async () => {
  const { a, b, start } = await begin()
  const revision = (await a.client.range({ key })).header?.revision
  await Promise.all([a.close(), b.close()])
  const { client } = await start('a')
  const watch = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  watch.send({ create_request: { key } })
  const answers = Promise.all([
    client.call('Maintenance/Status', ['StatusRequest', 'StatusResponse'], {}),
    client.call('Maintenance/HashKV', ['HashKVRequest', 'HashKVResponse'], {}),
    watch.next(),
  ])
  // Its answer shows that the calls before it have arrived.
  await client.call('Maintenance/Defragment', ['DefragmentRequest', 'DefragmentResponse'], {})
  const other = await start('b')
  expect((await answers).map((one) => one?.header?.revision)).toEqual(Array(3).fill(revision))
  await other.client.put('color', 'red')
  expect((await watch.next())?.events.map(({ kv }) => textOf(kv?.value))).toEqual(['red'])
})
