/** `kontiki-etcd` starts on the directories of etcd itself, with its flags. */
import { createHash } from 'node:crypto'
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { writeCertificates } from '../../src/certificates/authority.ts'
import { allKeys, base64, type JsonClient, type Parsed } from '../etcd/json.ts'
import { etcdutl, outputOf, requireEtcd } from '../etcd/real-etcd.ts'
import {
  kontiki,
  listOf,
  type Machine,
  machinesFor,
  membersAt,
  ready,
  stopAll,
} from './machines.ts'

const timeout = 240_000

/** etcd then saves its database only when it stops, or takes a snapshot. */
const rarely = '--backend-batch-interval=1h'

beforeEach(requireEtcd)

function etcdFilesOf({ dataDir }: Machine): string[] {
  const files = readdirSync(join(dataDir, 'member'), { recursive: true, withFileTypes: true })
  return files.flatMap((file) => {
    if (!file.isFile()) return []
    const bytes = readFileSync(join(file.parentPath, file.name))
    return `${file.name} ${createHash('sha1').update(bytes).digest('hex')}`
  })
}

async function valuesAt(client: JsonClient): Promise<Record<string, string>> {
  const { kvs = [] } = await waitFor('a read', () => client.call('kv/range', allKeys))
  return Object.fromEntries(kvs.map(({ key, value }: Parsed) => [atob(key), atob(value)]))
}

/** Writes new keys until that fails, and notes the revision of each acknowledged one. */
async function write(client: JsonClient, prefix: string, written: Map<string, string>) {
  for (let count = 0; ; count++) {
    const key = `app/${prefix}-${count}`
    const answer = await client.put(key, key).catch(() => null)
    if (answer === null) return
    written.set(base64(key), answer.header.revision)
  }
}

test.each(['SIGTERM', 'SIGKILL'] as const)(
  'three members that %s has stopped under writes keep everything',
  { timeout },
  async (signal) => {
    const all = await machinesFor('a', 'b', 'c')
    const [a] = all
    const flags = ['--bcrypt-cost=4', '--snapshot-count=100', '--initial-cluster-token=ours']
    await ready(...all.map((one) => one.startEtcd(...flags)))
    const { ID } = await a.client.call('lease/grant', { TTL: 3600 })
    await a.client.put('leased', 'first')
    await a.client.put('leased', 'second', { lease: ID })
    const before = await membersAt(a.client)
    await a.client.enableUsers()
    const written = new Map<string, string>()
    const users = await Promise.all(
      all.map(({ client }) => waitFor('a login', () => client.logIn('app'))),
    )
    const writers = [...users, ...users].map((user, at) => write(user, `${at}`, written))
    await waitFor('some writes', () => written.size > 250)
    await Promise.all([stopAll(all, signal), ...writers])
    const files = all.map(etcdFilesOf)

    await ready(...all.map((one) => one.startKontiki(...flags)))
    for (const { client } of all) {
      const root = await waitFor('a login', () => client.logIn('root'))
      const { kvs } = await waitFor('a read', () => root.call('kv/range', allKeys))
      const found = new Map(kvs.map(({ key, mod_revision }: Parsed) => [key, mod_revision]))
      expect([...written].filter(([key, revision]) => found.get(key) !== revision)).toEqual([])
      await expect.poll(() => membersAt(root), { timeout: 60_000 }).toEqual(before)
    }
    const [root, app] = [await a.client.logIn('root'), await a.client.logIn('app')]
    const old = await root.call('kv/range', { key: base64('leased'), revision: 2 })
    expect(old.kvs).toMatchObject([{ value: base64('first') }])
    const lease = await root.call('lease/timetolive', { ID, keys: true })
    expect(lease).toMatchObject({ grantedTTL: '3600', keys: [base64('leased')] })
    await expect(app.put('leased', '')).rejects.toThrow('permission denied')
    await app.put('app/later', '')
    expect(all.map(etcdFilesOf)).toEqual(files)
  },
)

test('the newest data wins, also after a time back on etcd', { timeout }, async () => {
  const all = await machinesFor('a', 'b', 'c')
  const [a, b, c] = all
  await ready(...all.map((one) => one.startEtcd()))
  await a.client.put('color', 'red')
  await a.stop()
  const beside = await a.startKontiki().ended
  expect([beside.status, readdirSync(a.dataDir)]).toEqual([1, ['member']])
  expect(beside.stderr).toContain('etcd itself runs at')
  // Only c has the last write: a majority has older data.
  await b.stop()
  cpSync(b.dataDir, `${b.dataDir}.old`, { recursive: true })
  await ready(b.startEtcd())
  await waitFor('a put', () => c.client.put('color', 'green'))
  await stopAll(all)
  rmSync(b.dataDir, { recursive: true })
  cpSync(`${b.dataDir}.old`, b.dataDir, { recursive: true })
  const waiting = [a.startKontiki(), b.startKontiki()]
  await Promise.all(waiting.map((run) => run.says(/needs all members, and waits for c at [^,]*;/)))
  await a.stop('SIGKILL')
  await ready(a.startKontiki(), c.startKontiki())
  expect(await valuesAt(a.client)).toEqual({ color: 'green' })
  await a.client.put('color', 'of Kontiki')
  await stopAll(all, 'SIGKILL')

  // The old copy of b must not elect a leader together with a.
  await ready(a.startEtcd(), c.startEtcd())
  await ready(b.startEtcd())
  expect(await valuesAt(c.client)).toEqual({ color: 'green' })
  await c.client.put('color', 'blue')
  await stopAll(all)
  const again = await a.startKontiki().ended
  expect(again.status).toBe(1)
  expect(again.stderr).toContain(`move ${join(a.dataDir, 'kontiki')} away on all members`)
  for (const { dataDir } of all) rmSync(join(dataDir, 'kontiki'), { recursive: true })
  await ready(...all.map((one) => one.startKontiki()))
  await a.stop()
  rmSync(join(a.dataDir, 'member'), { recursive: true })
  await ready(a.startKontiki('--initial-cluster=', '--discovery=http://127.0.0.1:1/gone'))
  expect(await valuesAt(a.client)).toEqual({ color: 'blue' })
})

test('changes that only the log has are applied as etcd applies them', { timeout }, async () => {
  const [a] = await machinesFor('a')
  const flags = [rarely, '--bcrypt-cost=4', '--wal-dir', join(a.folder, 'wal')]
  await ready(a.startEtcd(...flags))
  await a.client.enableUsers()
  await a.stop()
  await ready(a.startEtcd(...flags))
  const [root, app] = [await a.client.logIn('root'), await a.client.logIn('app')]
  const { ID } = await app.call('lease/grant', { TTL: 3600 })
  await app.put('app/leased', 'x', { lease: ID })
  for (const user of [app, a.client]) await expect(user.put('denied', 'x')).rejects.toThrow()
  await expect(root.put('no lease', 'x', { lease: 1 })).rejects.toThrow('lease not found')
  const put = (key: string) => ({ request_put: { key: base64(key), value: base64('x') } })
  const compare = [{ key: base64('app/leased'), target: 'VERSION', version: 2 }]
  await root.call('kv/txn', {
    compare,
    success: [put('then')],
    failure: [put('else'), put('also')],
  })
  const expected = await root.call('kv/range', allKeys)
  await a.stop('SIGKILL')

  const restore = [...kontiki, 'restore', join(a.dataDir, 'member/snap/db'), '--id', 'a']
  const copy = await outputOf(...restore, '--data-dir', join(a.folder, 'copy'))
  expect(copy).toContain('etcd at revision 1 ')
  expect((await a.startKontiki().ended).stderr).toContain('check --wal-dir')
  await ready(a.startKontiki(...flags))
  const { header, kvs } = await (await a.client.logIn('root')).call('kv/range', allKeys)
  expect([header.revision, kvs]).toEqual([expected.header.revision, expected.kvs])
})

test('restored directories start, together or alone with --force-new-cluster', {
  timeout,
}, async () => {
  const [old, a, b] = await machinesFor('old', 'a', 'b')
  old.cluster = listOf(old)
  await ready(old.startEtcd())
  await old.client.put('color', 'green')
  const file = join(old.folder, 'snapshot')
  await outputOf(
    'etcdctl',
    '--endpoints',
    old.client.url,
    '--dial-timeout=60s',
    'snapshot',
    'save',
    file,
  )
  await old.stop()
  for (const one of [a, b]) {
    one.cluster = listOf(a, b)
    await outputOf(etcdutl, 'snapshot', 'restore', file, ...one.identity)
  }
  await ready(a.startKontiki(), b.startKontiki('--initial-cluster-state=existing'))
  expect(await valuesAt(b.client)).toEqual({ color: 'green' })
  const { members } = await membersAt(a.client)
  expect(members).toMatchObject([{ name: 'a' }, { name: 'b' }])
  await stopAll([a, b], 'SIGKILL')
  rmSync(join(b.dataDir, 'kontiki'), { recursive: true })
  // A crash during an import leaves such directories.
  for (const name of ['kontiki', 'kontiki.new']) {
    mkdirSync(join(b.dataDir, name))
    writeFileSync(join(b.dataDir, name, 'identity.json'), '{')
  }
  await ready(b.startKontiki('--force-new-cluster'))
  expect(await valuesAt(b.client)).toEqual({ color: 'green' })
  expect((await membersAt(b.client)).members).toMatchObject([{ ID: members[1].ID }])
})

test('a cluster with TLS that has grown keeps its voters and its learner', {
  timeout,
}, async () => {
  const all = await machinesFor('a', 'b', 'c')
  const [a, b, c] = all
  const certs = join(a.folder, 'certs')
  writeCertificates(certs, [{ name: 'peer', host: '127.0.0.1' }], 30)
  const tls = [
    ...[`--peer-cert-file=${certs}/peer/tls.crt`, `--peer-key-file=${certs}/peer/tls.key`],
    ...[`--peer-trusted-ca-file=${certs}/authority/ca.crt`, '--peer-client-cert-auth'],
  ]
  const flagsOf = (one: Machine): string[] => {
    const state = `--initial-cluster-state=${one === a ? 'new' : 'existing'}`
    return [...tls, state, '--strict-reconfig-check=false']
  }
  for (const [at, one] of all.entries()) {
    one.peerUrl = one.peerUrl.replace('http:', 'https:')
    one.cluster = listOf(...all.slice(0, at + 1))
    const added = { peerURLs: [one.peerUrl], isLearner: one === c }
    if (one !== a) await a.client.call('cluster/member/add', added)
    await ready(one.startEtcd(...flagsOf(one)))
  }
  await a.client.put('color', 'green')
  const before = await membersAt(a.client)
  await stopAll([c])
  expect((await c.startKontiki(...flagsOf(c)).ended).stderr).toContain('etcd itself runs at')
  await stopAll(all, 'SIGKILL')
  await ready(...all.map((one) => one.startKontiki(...flagsOf(one))))
  expect(await valuesAt(b.client)).toEqual({ color: 'green' })
  await expect.poll(() => membersAt(a.client), { timeout: 60_000 }).toEqual(before)
})

test('keys of API version 2 stop the import, until they are deleted', { timeout }, async () => {
  const [a] = await machinesFor('a')
  const callV2 = async (method: string, path: string): Promise<void> => {
    expect((await fetch(`${a.client.url}/v2/keys/${path}`, { method })).ok).toBe(true)
  }
  await ready(a.startEtcd('--enable-v2'))
  await callV2('PUT', 'network/config?value=10.1.0.0')
  await a.stop()
  const { status, stderr } = await a.startKontiki().ended
  expect([status, readdirSync(a.dataDir)]).toEqual([1, ['member']])
  expect(stderr).toContain('keys of its API version 2, which an import would lose')

  await ready(a.startEtcd('--enable-v2', '--snapshot-count=1'))
  await callV2('DELETE', 'network?recursive=true')
  await a.client.put('key', 'first')
  await a.client.put('key', 'second')
  await a.stop()
  await ready(a.startKontiki())
  expect(await valuesAt(a.client)).toEqual({ key: 'second' })
})
