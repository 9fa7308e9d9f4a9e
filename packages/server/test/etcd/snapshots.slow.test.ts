/** Moves data from etcd to Kontiki and back, with the programs that an operator uses. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Ended, Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { allKeys, base64, JsonClient, type Parsed, passwordOf } from './json.ts'
import { etcdutl, outputOf, requireEtcd, startRealEtcd } from './real-etcd.ts'

let workplace: Workplace

beforeEach(() => {
  workplace = new Workplace()
})

afterEach(() => workplace.remove())

async function save({ url }: JsonClient, name: string, ...more: string[]): Promise<string> {
  const file = join(workplace.folder, name)
  await outputOf(
    'etcdctl',
    '--endpoints',
    url,
    '--dial-timeout=60s',
    'snapshot',
    'save',
    file,
    ...more,
  )
  return file
}

function restore(file: string, ...more: string[]): Promise<Ended> {
  return workplace.run(['restore', file, '--id', 'a', '--data-dir', 'data', ...more])
}

async function startKontiki(...more: string[]): Promise<JsonClient> {
  const [port, peerPort] = (await freePorts(2)) as [number, number]
  const addresses = ['--servers', `a=127.0.0.1:${peerPort}`, '--etcd-listen', `127.0.0.1:${port}`]
  workplace.start(['serve', '--id', 'a', '--data-dir', 'data', ...addresses, ...more])
  const client = new JsonClient(port)
  await waitFor('the server', async () => (await fetch(`${client.url}/health`)).ok)
  return client
}

/** Adds keys for a tree of three levels, with leases, history, and a value of many pages. */
async function fill(client: JsonClient, prefix: string): Promise<void> {
  for (let round = 0; round < 12; round++) {
    const { ID } = await client.call('lease/grant', { TTL: 3600 + round })
    const success = Array.from({ length: 100 }, (_, at) => {
      const key = base64(`${prefix}\0é${round * 70 + at}`)
      const value = Buffer.alloc(at * 15, at + round).toString('base64')
      return { request_put: { key, value, lease: at % 5 === 0 ? ID : 0 } }
    })
    await client.call('kv/txn', { success })
    if (round % 4 === 3) await client.call('lease/revoke', { ID })
  }
  await client.put(prefix, 'x'.repeat(1_000_000))
}

/** Returns every key and lease, and all changes after a compaction. */
async function stateOf(client: JsonClient, compacted: number): Promise<unknown> {
  const { header, kvs } = await client.call('kv/range', allKeys)
  const oldest = await client.call('kv/range', { ...allKeys, revision: compacted })
  const tooOld = await client.post('kv/range', { ...allKeys, revision: compacted - 1 })
  const leases: Record<string, unknown> = {}
  for (const { ID } of (await client.call('lease/leases')).leases ?? []) {
    const { grantedTTL, keys } = await client.call('lease/timetolive', { ID, keys: true })
    leases[ID] = [grantedTTL, keys?.sort()]
  }
  const create_request = { ...allKeys, start_revision: compacted + 1, prev_kv: true }
  const next = await client.stream('watch', { create_request })
  const events: Parsed[] = []
  while ((events.at(-1)?.kv.mod_revision ?? String(compacted)) !== header.revision) {
    events.push(...((await next()).result.events ?? []))
  }
  return [header.revision, kvs, oldest.kvs, tooOld.message, leases, events]
}

describe('a snapshot of etcd', () => {
  beforeEach(requireEtcd)

  test('has the same keys, revisions and leases in Kontiki, and again in etcd', async () => {
    const etcd = await startRealEtcd()
    await fill(etcd, 'first')
    await etcd.call('kv/compaction', { revision: 7, physical: true })
    const restored = await restore(await save(etcd, 'etcd.db'), '--bump-revision', '0')
    expect(restored).toMatchObject({ status: 0, stderr: '' })
    const kontiki = await startKontiki()
    expect(await stateOf(kontiki, 7)).toEqual(await stateOf(etcd, 7))

    await fill(kontiki, 'second')
    const file = await save(kontiki, 'kontiki.db')
    const status = await outputOf(etcdutl, 'snapshot', 'status', file, '--write-out=json')
    expect(JSON.parse(status)).toMatchObject({ revision: 33 })
    const back = await startRealEtcd(file)
    expect(await stateOf(back, 7)).toEqual(await stateOf(kontiki, 7))

    // etcd can also change the tree in the file.
    for (const client of [kontiki, back]) {
      await client.call('kv/deleterange', { ...allKeys, key: base64('first\0é2') })
      await client.call('kv/compaction', { revision: 34, physical: true })
    }
    expect(await stateOf(back, 34)).toEqual(await stateOf(kontiki, 34))
    await outputOf(etcdutl, 'snapshot', 'status', await save(back, 'back.db'))
  })

  test('continues at a later revision by default, and so does etcd afterwards', async () => {
    const etcd = await startRealEtcd()
    for (const key of ['kept', 'deleted']) await etcd.put(key, 'value')
    await etcd.call('kv/deleterange', { key: base64('deleted') })
    await etcd.call('kv/compaction', { revision: 4, physical: true })
    const restoredAt = Date.now()
    expect(await restore(await save(etcd, 'etcd.db'))).toMatchObject({ status: 0 })
    const kontiki = await startKontiki()
    const back = await startRealEtcd(await save(kontiki, 'kontiki.db'))
    const { kvs } = await etcd.call('kv/range', allKeys)
    const { revision } = (await kontiki.call('kv/range', allKeys)).header as { revision: string }
    // The revision is the time of the restore in microseconds.
    expect(Number(revision) / 1000).toBeGreaterThanOrEqual(restoredAt)
    expect(Number(revision) / 1000).toBeLessThanOrEqual(Date.now())
    const header = { revision }
    expect(await back.call('kv/range', allKeys)).toMatchObject({ header, kvs })
  })

  test('keeps its users, passwords and permissions in Kontiki, and again in etcd', async () => {
    const etcd = await startRealEtcd()
    await etcd.enableUsers()
    const asRoot = ['--user', `root:${passwordOf('root')}`]
    expect(await restore(await save(etcd, 'etcd.db', ...asRoot))).toMatchObject({ status: 0 })
    const kontiki = await startKontiki('--bcrypt-cost', '4')
    const root = await kontiki.logIn('root')
    await root.call('auth/user/add', { name: 'new', password: passwordOf('new') })
    await root.call('auth/user/grant', { user: 'new', role: 'app' })
    for (const server of [kontiki, await startRealEtcd(await save(kontiki, 'own.db', ...asRoot))]) {
      await expect(server.put('app/a', '')).rejects.toThrow('user name is empty')
      const wrong = server.call('auth/authenticate', { name: 'app', password: 'wrong' })
      await expect(wrong).rejects.toThrow('authentication failed')
      for (const name of ['app', 'new']) {
        const user = await server.logIn(name)
        await user.put('app/a', '')
        await expect(user.put('other', '')).rejects.toThrow('permission denied')
      }
    }
  })

  test('is refused if it is damaged', async () => {
    const bytes = readFileSync(await save(await startRealEtcd(), 'etcd.db'))
    writeFileSync(join(workplace.folder, 'changed'), bytes.fill('damage', 9000, 9010))
    const stderr = expect.stringMatching(/^kontiki restore: changed is damaged: its checksum .*\n$/)
    expect(await restore('changed')).toMatchObject({ status: 1, stderr })
    expect(existsSync(join(workplace.folder, 'data'))).toBe(false)
  })
})
