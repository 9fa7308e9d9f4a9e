/** The metrics that measure and count. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { idOf } from '../../src/etcd/services/ids.ts'
import { EtcdClient, openMember } from './client.ts'
import { JsonClient } from './json.ts'

test('each member measures the round trips to the members that answer', async () => {
  const [a, b, absent] = await freePorts(3)
  const servers = { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}`, c: `127.0.0.1:${absent}` }
  const openedMs = performance.now()
  const open = async (id: string, other: string) => {
    const { server, port } = await openMember({ id, servers })
    onTestFinished(() => server.close())
    return { port, label: `To="${idOf(other).toString(16)}"` }
  }
  const name = 'etcd_network_peer_round_trip_time_seconds'
  for (const { port, label } of [await open('a', 'b'), await open('b', 'a')]) {
    let lines: string[] = []
    const sample = (suffix: string) => {
      return Number(lines.find((line) => line.startsWith(name + suffix))?.split(' ')[1])
    }
    await waitFor('two round trips', async () => {
      lines = (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).split('\n')
      return sample(`_count{${label}}`) >= 2
    })
    expect(lines).toContain(`# TYPE ${name} histogram`)
    expect(lines.filter((line) => line.startsWith(name) && !line.includes(label))).toEqual([])
    expect(sample(`_bucket{${label},le="+Inf"}`)).toBe(sample(`_count{${label}}`))
    expect(sample(`_sum{${label}}`)).toBeGreaterThan(0)
    expect(sample(`_sum{${label}}`)).toBeLessThan((performance.now() - openedMs) / 1000)
  }
})

test("the durations of calls have the labels that etcd's alerts read", async () => {
  const { server, port } = await openMember()
  const client = new EtcdClient(port)
  onTestFinished(() => server.close().then(() => client.close()))
  const beganMs = performance.now()
  for (const value of ['1', '2']) await client.put('key', value)
  const seconds = (performance.now() - beganMs) / 1000
  const lines = (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).split('\n')
  const labels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
  const sample = (suffix: string): number => {
    const name = `grpc_server_handling_seconds_${suffix} `
    return Number(lines.find((line) => line.startsWith(name))?.slice(name.length))
  }
  expect([sample(`count{${labels}}`), sample(`bucket{${labels},le="+Inf"}`)]).toEqual([2, 2])
  expect(sample(`sum{${labels}}`)).toBeGreaterThan(0)
  expect(sample(`sum{${labels}}`)).toBeLessThan(seconds)
})

test('puts and deletions are counted, also in transactions', async () => {
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  const client = new JsonClient(port)
  await client.call('kv/put', { key: 'YQ==' })
  const success = [{ request_put: { key: 'Yg==' } }, { request_delete_range: { key: 'YQ==' } }]
  await client.call('kv/txn', { success })
  const metrics = await (await fetch(`${client.url}/metrics`)).text()
  expect(metrics).toContain('\netcd_mvcc_put_total 2\n')
  expect(metrics).toContain('\netcd_mvcc_delete_total 1\n')
})
