/** What a client sees of its own writes through a follower. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient, openMember, textOf } from './client.ts'

test('a follower answers a write only after it has applied it', async () => {
  const [a, b] = await freePorts(2)
  const servers = { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}` }
  const raft = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000 }
  const members = [
    await openMember({ id: 'a', servers, raft }),
    await openMember({ id: 'b', servers, raft }),
  ]
  for (const { server } of members) onTestFinished(() => server.close())
  const follower = await waitFor('a follower with a leader', () => {
    return members.find(({ server }) => ![null, server.id].includes(server.status().leaderId))
  })
  const client = new EtcdClient(follower.port)
  onTestFinished(() => client.close())
  const key = bytesOf('key')
  const read = async (revision = 0): Promise<string> => {
    return textOf((await client.range({ key, revision, serializable: true })).kvs[0]?.value)
  }
  for (let round = 0; round < 10; round++) {
    const first = (await client.put('key', 'put')).header?.revision
    expect(await read()).toBe('put')
    await client.txn({ success: [{ request_put: { key, value: bytesOf('txn') } }] })
    expect(await read()).toBe('txn')
    const { header } = await client.delete({ key })
    expect(await read()).toBe('')
    await client.compact(header?.revision ?? 0)
    await expect(read(first)).rejects.toThrow('has been compacted')
  }
})
