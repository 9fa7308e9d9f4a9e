/** `kontiki-etcd gateway start`. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { startGateway } from '../../src/etcd-program/tcp-gateway.ts'
import { EtcdClient, openMember } from '../etcd/client.ts'

test('each connection reaches a member that runs', async () => {
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  const [own = 0, absent] = await freePorts(2)
  const endpoints = `--endpoints=127.0.0.1:${absent},http://127.0.0.1:${port}`
  const args = [endpoints, 'start', '--listen-addr', `127.0.0.1:${own}`]
  const gateway = await startGateway(args, { write: () => {} })
  onTestFinished(() => void gateway.close())
  for (const key of ['a', 'b', 'c']) {
    const client = new EtcdClient(own)
    await client.put(key, '').finally(() => client.close())
  }
  expect(server.status().machine.keys).toBe(3)
})

test.each([
  [['stop'], 'usage: kontiki-etcd gateway start'],
  [['start', '--endpoints=a'], '--endpoints needs a host and a port; it has a'],
  [['start', '--endpoints='], '--endpoints needs at least one member'],
  [['start', '--discovery-srv=a'], "'--discovery-srv'; usage: kontiki-etcd gateway start"],
  [['start', '--insecure-discovery', '--endpoints=a:1', '--listen-addr=a:1'], 'gateway itself'],
])('%j is refused', async (args, problem) => {
  await expect(startGateway(args)).rejects.toThrow(problem)
})
