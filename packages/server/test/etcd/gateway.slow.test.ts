/** The JSON gateway beside that of etcd, and with clients that work like Patroni. */
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { openMember } from './client.ts'
import { allKeys, base64, JsonClient, type Parsed } from './json.ts'
import { requireEtcd, startRealEtcd } from './real-etcd.ts'

const [a, b, name] = ['a', 'b', 'name'].map(base64)
const ID = '9007199254740993'

const requests: readonly (readonly [string, unknown])[] = [
  ['kv/range', { key: a }],
  ['kv/put', { key: a, value: b, unknown: [1] }],
  ['kv/put', { key: a, prevKv: true }],
  ['lease/grant', `{"ID":${ID},"TTL":600}`],
  ['kv/put', { key: b, value: '+/+/\n+/8=', lease: ID }],
  ['kv/range', { ...allKeys, sort_order: 'DESCEND', sortTarget: 3, limit: '1' }],
  ['kv/range', { ...allKeys, count_only: true }],
  ['kv/txn', {}],
  [
    'kv/txn',
    {
      compare: [{ key: a, target: 'MOD', result: 'GREATER', mod_revision: 2 }],
      success: [{ requestRange: allKeys }, { request_delete_range: { key: a, prev_kv: true } }],
    },
  ],
  ['lease/keepalive', { ID }],
  ['lease/keepalive', { ID: 5 }],
  ['lease/timetolive', { ID: 5 }],
  ['lease/leases', ''],
  ['election/campaign', { name, lease: ID, value: a }],
  ['election/leader', { name }],
  ['election/resign', {}],
  ['lock/lock', { name: a, lease: ID }],
  ['kv/compaction', { revision: 3 }],
  ['kv/range', { key: a, revision: 2 }],
  ['kv/put', {}],
  ['lease/revoke', { ID: 5 }],
  ['maintenance/defragment', {}],
]

/** Returns all responses as text, without what differs between clusters and versions of etcd. */
async function responsesOf(client: JsonClient): Promise<string[]> {
  const responses: unknown[] = []
  for (const [path, body] of requests) {
    const { error: _, code, message, ...others } = await client.post(path, body)
    responses.push([path, code, message, others])
  }
  const observed = await client.stream('election/observe', { name })
  const next = await client.stream('watch', { create_request: { ...allKeys, prev_kv: true } })
  responses.push(await observed(), await next())
  responses.push(await client.put('b', 'new'), await next())
  responses.push(await client.call('lease/revoke', { ID }), await next())
  const ids = /"(cluster_id|member_id|raft_term)":"\d+"/g
  return responses.map((one) => JSON.stringify(one).replace(ids, '$1'))
}

test('the responses are those of etcd', async (context) => {
  requireEtcd(context)
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  expect(await responsesOf(new JsonClient(port))).toEqual(await responsesOf(await startRealEtcd()))
})

const leaderKey = base64('/service/db/leader')
const scope = { key: base64('/service/db/'), range_end: base64('/service/db0') }

/** The agent of one database. After any error, it sends its request to the next server. */
class Agent {
  readonly #name: string
  #servers: JsonClient[]
  #lease = ''

  constructor(name: string, port: number) {
    this.#name = base64(name)
    this.#servers = [new JsonClient(port)]
  }

  async findServers(): Promise<boolean> {
    const { members } = await this.call('cluster/member/list', {})
    const urls: string[] = members.flatMap((member: Parsed) => member.clientURLs ?? [])
    if (urls.length < members.length) return false
    this.#servers = urls.map((url) => new JsonClient(Number(new URL(url).port)))
    return true
  }

  call(path: string, body: object): Promise<Parsed> {
    let attempts = 0
    const attempt = () => this.#servers[attempts++ % this.#servers.length]?.call(path, body)
    return waitFor(path, attempt)
  }

  async grant(TTL: number): Promise<void> {
    this.#lease = (await this.call('lease/grant', { TTL })).ID
  }

  async renew(): Promise<boolean> {
    return 'TTL' in (await this.call('lease/keepalive', { ID: this.#lease })).result
  }

  /** Takes the key if it is free or its own. Returns whether it is the leader. */
  async race(): Promise<boolean> {
    const key = leaderKey
    const success = [{ request_put: { key, value: this.#name, lease: this.#lease } }]
    const isOwn = [{ key, target: 'VALUE', value: this.#name }]
    const { succeeded, responses } = await this.call('kv/txn', {
      compare: [{ key, target: 'CREATE', create_revision: 0 }],
      success,
      failure: [{ request_txn: { compare: isOwn, success } }],
    })
    return succeeded === true || responses[0].response_txn.succeeded === true
  }
}

test('a leader key outlasts a server, and passes to a standby when its lease ends', async () => {
  const ports = await freePorts(3)
  const servers = Object.fromEntries(ports.map((port, at) => [`s${at}`, `127.0.0.1:${port}`]))
  const members = await Promise.all(Object.keys(servers).map((id) => openMember({ id, servers })))
  for (const { server } of members) onTestFinished(() => server.close())
  const findLeader = () => members.find(({ server }) => server.status().role === 'leader')
  const first = await waitFor('a leader', findLeader)
  const [primary, standby] = [new Agent('one', first.port), new Agent('two', first.port)]
  for (const agent of [primary, standby]) {
    await waitFor('the URLs of all servers', () => agent.findServers())
    await agent.grant(600)
  }
  expect([await primary.race(), await standby.race()]).toEqual([true, false])
  const { header } = await standby.call('kv/range', scope)
  const watch = { create_request: { ...scope, start_revision: Number(header.revision) + 1 } }
  const broken = (await new JsonClient(first.port).open('watch', watch)).resume()

  await first.server.close()
  await waitFor('the end of the watch', () => broken.destroyed)
  const other = new JsonClient(members.find((one) => one !== first)?.port ?? 0)
  const next = await other.stream('watch', watch)
  expect([await primary.renew(), await standby.race()]).toEqual([true, false])

  // The primary changes to a short lease, and never renews it. A pause can outlast the first ones.
  const shorten = async (): Promise<unknown> => {
    const { ID: lease } = await other.call('lease/grant', { TTL: 2 })
    return other.call('kv/put', { key: leaderKey, value: base64('one'), lease })
  }
  await waitFor('the short lease', shorten)
  const isDeletion = ({ type, kv }: Parsed): boolean => type === 'DELETE' && kv.key === leaderKey
  while (!(await next()).result.events?.some(isDeletion));
  await waitFor('the standby to lead', () => standby.race())
  expect(await primary.race()).toBe(false)
})
