/** `--metrics-listen` of a cluster with TLS, and the dashboard and the alerts on its metrics. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { credentials } from '@grpc/grpc-js'
import { afterAll, beforeAll, expect, onTestFinished, type TestContext, test } from 'vitest'
import { parse } from 'yaml'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { connectionsMax } from '../../src/etcd/http/monitoring.ts'
import { EtcdClient } from '../etcd/client.ts'
import { isInstalled, outputOf } from '../etcd/real-etcd.ts'
import { Store } from '../store.ts'

const folder = fileURLToPath(new URL('../../../../docs/operations', import.meta.url))
const rulesPath = join(folder, 'alerts.yaml')
const rules: { alert: string; expr: string }[] = parse(readFileSync(rulesPath, 'utf8')).groups[0]
  .rules
const panels: { targets: { expr: string }[] }[] = JSON.parse(
  readFileSync(join(folder, 'dashboard.json'), 'utf8'),
).panels
const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr))

let store: Store
/** Three for metrics, and three for the clients of etcd. */
let ports: number[]
/** The metrics of the leader while all servers run. */
let healthy: string

async function get(path: string, server = 0): Promise<[number, string]> {
  const response = await fetch(`http://127.0.0.1:${ports[server]}${path}`)
  return [response.status, await response.text()]
}

/** Waits until the metrics of one of the servers match all patterns. */
function metricsWith(...patterns: RegExp[]): Promise<string> {
  return waitFor(`metrics with ${patterns}`, async () => {
    const all = await Promise.all([...store.running].map((_, i) => get('/metrics', i)))
    return all.find(([, text]) => patterns.every((pattern) => pattern.test(text)))?.[1] ?? null
  })
}

function samplesOf(text: string): Map<string, number> {
  const lines = [...text.matchAll(/^(\w\S*) (\S+)$/gm)]
  return new Map(lines.map(([, name = '', value]) => [name, Number(value)]))
}

/** Makes a call that succeeds, and one that fails. Neither needs a leader. */
async function callTwice(port: number): Promise<void> {
  const file = (name: string) => readFileSync(join(store.workplace.folder, 'certs/a', name))
  const security = credentials.createSsl(file('ca.crt'), file('tls.key'), file('tls.crt'))
  const client = new EtcdClient(`localhost:${port}`, security)
  await client.call('Maintenance/Status', ['StatusRequest', 'StatusResponse'], {})
  await expect(client.put('', 'value')).rejects.toThrow('key is not provided')
  client.close()
}

beforeAll(async () => {
  store = await Store.make()
  ports = await freePorts(6)
  await store.run(['certs', 'certs', '--servers', store.list, '--days', '30'])
  for (const [i, name] of ['a', 'b', 'c'].entries()) {
    const metrics = `--metrics-listen=127.0.0.1:${ports[i]}`
    const etcd = `--etcd-listen=127.0.0.1:${ports[i + 3]}`
    await store.start(name, '--tls', `certs/${name}`, metrics, etcd)
  }
  for (const port of ports.slice(3)) await callTwice(port)
  // Only a queue that has keys has metrics.
  const put = ['kv', 'put', '_kontiki/queues/q/v1/done/1', '{}', '--tls', 'certs/a']
  await store.runUntil(put, ({ status }) => status === 0)
  healthy = await metricsWith(
    /kontiki_queue_paused\{/,
    /(kontiki_peer_is_reachable\S+ 1\n){2}/,
    /_stalled 0\n/,
    /_count [1-9]/,
    // The first response has no round trips.
    /_round_trip_time_seconds_count\S+ [1-9]/,
  )
})

afterAll(() => store.remove())

test('probes need no certificate, and the port has no keys', async () => {
  await waitFor('a is ready', async () => (await get('/readyz'))[0] === 200)
  expect(await get('/livez')).toEqual([200, 'ok\n'])
  expect((await get('/v3/kv/range'))[0]).toBe(404)
})

test('metrics have the times of the disk, and the expiry of the certificate', () => {
  const samples = samplesOf(healthy)
  const saves = (suffix: string) => samples.get(`etcd_disk_wal_fsync_duration_seconds_${suffix}`)
  expect(saves('sum')).toBeGreaterThan(0)
  expect(saves('bucket{le="+Inf"}')).toBe(saves('count'))
  const expiry = samples.get('kontiki_certificate_expiry_timestamp_seconds') ?? 0
  expect((expiry - Date.now() / 1000) / 86_400).toBeCloseTo(30, 0)
})

test('metrics count calls and traffic, with the labels of etcd', () => {
  const samples = samplesOf(healthy)
  const put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
  const watch = 'grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"'
  expect(Object.fromEntries(samples)).toMatchObject({
    [`grpc_server_started_total{${put}}`]: 1,
    [`grpc_server_started_total{${watch}}`]: 0,
    [`grpc_server_handled_total{grpc_code="InvalidArgument",${put}}`]: 1,
    [`grpc_server_handled_total{grpc_code="OK",${put}}`]: 0,
    [`grpc_server_handled_total{grpc_code="Canceled",${put}}`]: 0,
  })
  for (const name of ['peer_sent', 'peer_received', 'client_grpc_sent', 'client_grpc_received']) {
    expect(samples.get(`etcd_network_${name}_bytes_total`), name).toBeGreaterThan(0)
  }
})

test('idle connections are limited, and do not lock out a probe', async () => {
  let closed = 0
  for (let i = 0; i < connectionsMax + 5; i++) {
    const socket = connect(ports[0] as number, '127.0.0.1').on('close', () => closed++)
    onTestFinished(() => void socket.destroy())
    await once(socket, 'connect')
  }
  await waitFor('the oldest are closed', () => closed >= 5)
  expect((await get('/livez'))[0]).toBe(200)
})

test('a port in use is one line', async () => {
  const other = await Store.make(['only'])
  onTestFinished(() => other.remove())
  const ended = await other.run(
    other.serveArguments('only', '--metrics-listen', `127.0.0.1:${ports[0]}`),
  )
  expect(ended.stderr).toMatch(/ error .*\(EADDRINUSE\); use another --metrics-listen\n$/)
  expect(ended.status).toBe(1)
})

test('the dashboard and the alerts use only metrics that exist', () => {
  const text = [...queries, ...rules.map(({ expr }) => expr)].join(' ')
  const names = text.match(/\b(etcd|grpc_server|kontiki|process)_\w+/g) ?? ['none']
  expect(names.filter((name) => !new RegExp(`^${name}\\b`, 'm').test(healthy))).toEqual([])
})

/**
 * Lets Prometheus evaluate conditions after 20 minutes of the healthy metrics. `change` replaces
 * the values of some of them: `0+1` begins at 0 and grows by 1 each minute, and `_` is no value.
 */
async function expectTrue(
  { skip }: TestContext,
  conditions: string[],
  change?: readonly [RegExp, string],
): Promise<void> {
  skip(!isInstalled('promtool'), 'promtool is not installed')
  const input_series = [...samplesOf(`${healthy}up 1\n`)].map(([name, value]) => ({
    series: `${name.includes('{') ? name.replace('}', ',') : `${name}{`}job="kontiki"}`,
    values: `${change?.[0].test(name) ? change[1] : `${value}+0`}x20`,
  }))
  const promql_expr_test = conditions.map((condition) => {
    return {
      expr: `group(${condition})`,
      eval_time: '20m',
      exp_samples: [{ labels: '{}', value: 1 }],
    }
  })
  const tests = [{ interval: '1m', input_series, promql_expr_test }]
  const path = join(store.workplace.folder, 'rules-test.json')
  writeFileSync(path, JSON.stringify({ rule_files: [rulesPath], tests }))
  await outputOf('promtool', 'test', 'rules', path)
}

test('a healthy cluster has values in all panels, and no alert', async (context) => {
  const filled = queries.map((query) =>
    query.replaceAll('$job', 'kontiki').replaceAll('$__rate_interval', '5m'),
  )
  await expectTrue(context, [...filled, 'absent(ALERTS)'])
})

const causes: Readonly<Record<string, readonly [RegExp, string]>> = {
  KontikiNoLeader: [/has_leader/, '0+0'],
  KontikiCannotServe: [/can_serve/, '0+0'],
  KontikiMajorityDown: [/^up$/, '0+0'],
  KontikiNoMetrics: [/^up$/, '_'],
  KontikiServerDown: [/^up$/, '0+0'],
  KontikiPeerUnreachable: [/is_reachable/, '0+0'],
  KontikiPeerBehind: [/lag_entries/, '20000+0'],
  KontikiFrequentElections: [/leader_changes/, '0+1'],
  KontikiDiskFull: [/disk_is_full/, '1+0'],
  KontikiDiskStalled: [/disk_is_stalled/, '1+0'],
  KontikiDiskSlow: [/le="[^0]/, '0+10'],
  KontikiStoreFull: [/store_is_full/, '1+0'],
  KontikiStoreAlmostFull: [/size_in_use|quota/, '1000+0'],
  KontikiProcessPauses: [/pauses_total/, '0+1'],
  KontikiRepaired: [/repairs_total/, '1+0'],
  KontikiRepairPending: [/repair_pending/, '1+0'],
  KontikiQueuePaused: [/queue_paused/, '1+0'],
  KontikiJobsFailed: [/queue_jobs.*failed/, '1+0'],
  KontikiQueueBehind: [/oldest_due/, '0+60'],
  KontikiCertificateExpires: [/expiry/, '86400+0'],
}

test.for(rules)('$alert fires', async ({ alert }, context) => {
  await expectTrue(context, [`ALERTS{alertname="${alert}",alertstate="firing"}`], causes[alert])
})

test('a lost member is reported; a server without a majority is alive, but not ready', async () => {
  await store.kill('c')
  await metricsWith(/^kontiki_peer_is_reachable\{peer="c"\} 0$/m, /sent_failures_total [1-9]/)
  await store.kill('b')
  await metricsWith(/^etcd_server_has_leader 0$/m)
  expect([(await get('/livez'))[0], (await get('/readyz'))[0]]).toEqual([200, 503])
})
