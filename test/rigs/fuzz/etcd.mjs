/** Target of the fuzzer for etcd's API. The JSON gateway leads to the same handlers as gRPC. */
import { request } from 'node:http'
import { serveEtcd } from '@kontiki/server/internal/etcd/index.js'
import { StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { edges, mutated, mutatedJson } from './inputs.mjs'

const host = '127.0.0.1'
const requestCount = 30

/** Time for an answer. Some calls never end, such as a watch. */
const patienceMs = 20

/** Sends requests to a new server. It must only blame the client, and be able to start again. */
export async function etcd(random) {
  const errors = []
  const onError = (error) => errors.push(error)
  const member = await openStoreMember({ id: 'a', servers: { a: `${host}:0` }, storage: 'memory' })
  try {
    member.server.on('error', onError)
    const port = await serveEtcd(member, { clients: [{ host, port: 0 }], onError })
    await requireAnswer(port)
    for (let sent = 0; sent < requestCount && errors.length === 0; sent++) {
      const [path, message] = random.pick(Object.entries(examples(random)))
      const body = Buffer.from(JSON.stringify(mutatedJson(random, message, 0.03)))
      const signal = AbortSignal.timeout(patienceMs)
      await post(port, path, random.chance(0.1) ? mutated(random, body) : body, signal)
    }
    if (errors.length > 0) throw errors[0]
    await requireAnswer(port)
    new StoreMachine().restore(member.machine.snapshot())
  } finally {
    await member.close()
  }
}

async function requireAnswer(port) {
  const status = await post(port, 'kv/deleterange', JSON.stringify({ key: btoa('none') }))
  if (status !== 200) throw new Error(`the server answers a valid request with ${status}`)
}

/** Resolves with the status of the response, or with null if there is none. */
function post(port, path, body, signal) {
  return new Promise((resolve) => {
    request({ host, port, path: `/v3/${path}`, method: 'POST', signal, agent: false })
      .on('response', (response) => resolve(response.resume().statusCode))
      .on('error', () => resolve(null))
      .end(body)
  })
}

const oddNumbers = [...edges, -1, String(2n ** 63n - 1n), String(-(2n ** 63n))]

/** Returns a request for each path. They share a few keys, revisions and leases. */
function examples(random) {
  const fields = (names, value) => {
    const given = names.split(' ').filter(() => random.chance(0.4))
    return Object.fromEntries(given.map((name) => [name, value()]))
  }
  const number = () => (random.chance(0.2) ? random.pick(oddNumbers) : random.integer(0, 3))
  const key = () => btoa(random.pick(['', '\0', 'a', 'a', 'a/1', 'b', '\xff']))
  const numbers = (names) => fields(names, number)
  const flags = (names) => fields(names, () => random.chance(0.5))
  const keys = () => ({ key: key(), ...fields('range_end', key), ...flags('prev_kv') })
  const put = { key: key(), ...numbers('lease'), ...flags('prev_kv ignore_value ignore_lease') }
  const range = {
    ...keys(),
    ...numbers('limit revision sort_order sort_target min_mod_revision max_create_revision'),
    ...flags('serializable keys_only count_only'),
  }
  const compare = [{ ...keys(), ...numbers('result target version mod_revision lease') }]
  const success = [{ request_put: put }, { request_range: range }]
  const inner = { compare, success, failure: [{ request_delete_range: keys() }] }
  const watch = { ...keys(), ...numbers('start_revision watch_id'), filters: [number()] }
  const lease = { ID: number(), TTL: number(), ...flags('keys') }
  const leader = { name: key(), key: key(), rev: number(), lease: number() }
  const peer = { ID: number(), peerURLs: [`http://${host}:1`] }
  return {
    'kv/put': put,
    'kv/range': range,
    'kv/deleterange': keys(),
    'kv/txn': { ...inner, failure: [{ request_txn: inner }] },
    'kv/compaction': { revision: number(), ...flags('physical') },
    watch: { create_request: { ...watch, ...flags('fragment progress_notify') } },
    'lease/grant': lease,
    'lease/revoke': lease,
    'lease/keepalive': lease,
    'lease/timetolive': lease,
    'lock/lock': leader,
    'lock/unlock': leader,
    'election/campaign': leader,
    'election/observe': leader,
    'election/proclaim': { leader, value: key() },
    'election/resign': { leader },
    'cluster/member/update': peer,
    'cluster/member/promote': peer,
    'cluster/member/remove': peer,
    'auth/role/add': { name: 'a' },
    'auth/role/grant': { name: 'a', perm: { ...keys(), permType: number() } },
    'auth/role/revoke': { role: 'a', ...keys() },
    'auth/user/add': { name: key(), hashedPassword: key(), options: { no_password: true } },
    'auth/user/grant': { user: key(), role: 'a' },
    'maintenance/alarm': numbers('action memberID alarm'),
    'maintenance/hashkv': numbers('revision'),
    'maintenance/snapshot': {},
    'maintenance/transfer-leadership': numbers('targetID'),
  }
}
