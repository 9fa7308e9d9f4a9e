/** What a client sees of many writes through a follower that has its own process and disk. */
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { type Machine, machinesFor, ready } from '../etcd-program/machines.ts'
import { bytesOf, EtcdClient, textOf } from './client.ts'

async function statusOf({ client }: Machine): Promise<{ id: string; leader?: string }> {
  const { leader, header } = await client.call('maintenance/status')
  return { id: header.member_id, leader }
}

/** Starts three members, and returns them with the leader first. */
async function start() {
  const machines = await machinesFor('a', 'b', 'c')
  const members = machines.map((one) => Object.assign(one, { run: one.startKontiki() }))
  await ready(...members.map(({ run }) => run))
  type Member = (typeof members)[number]
  return waitFor('a leader', async () => {
    const at = (await Promise.all(members.map(statusOf))).findIndex((one) => one.leader === one.id)
    return at >= 0 && ([...members.splice(at, 1), ...members] as [Member, Member, Member])
  })
}

test('an idle follower sends no write to a leader that has handed over', async () => {
  const [former, next, follower] = await start()
  const put = () => follower.client.call('kv/put', { key: 'YQ==' })
  await waitFor('a write', put)
  const { id } = await statusOf(next)
  await former.client.call('maintenance/transfer-leadership', { targetID: id })
  await waitFor('the new leader', async () => (await statusOf(follower)).leader === id)
  former.run.signal('SIGSTOP')
  expect(await put()).toHaveProperty('header.revision')
})

test('a serializable read sees each of 1,000 puts, and a watch reports each once', async () => {
  const [, follower] = await start()
  const client = new EtcdClient(follower.port)
  onTestFinished(() => client.close())
  const key = bytesOf('key')
  const watch = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  onTestFinished(() => watch.cancel())
  watch.send({ create_request: { key } })
  expect(await watch.next()).toMatchObject({ created: true })
  for (let put = 0; put < 1000; put++) {
    await client.put('key', `${put}`)
    const { kvs } = await client.range({ key, serializable: true })
    expect(textOf(kvs[0]?.value)).toBe(`${put}`)
    expect((await watch.next())?.events.map(({ kv }) => textOf(kv?.value))).toEqual([`${put}`])
  }
})
