/** Processes of `bin/etcd.js` join a cluster, move and leave it, as operators of etcd do that. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient } from './client.ts'
import { JsonClient } from './json.ts'

const path = fileURLToPath(new URL('../../../../bin/etcd.js', import.meta.url))
const ready = /ready to serve client requests/
const key = bytesOf('color')
const timeout = 180_000

async function prepare(name: string) {
  const cwd = mkdtempSync(join(tmpdir(), 'etcd-cluster-'))
  const [port = 0, peerPort] = await freePorts(2)
  const [url, peerUrl] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${peerPort}`]
  const client = new EtcdClient(port)
  const runs: Program[] = []
  onTestFinished(async () => {
    client.close()
    await Promise.all(runs.map((run) => run.kill()))
    rmSync(cwd, { recursive: true })
  })
  const start = (...more: string[]): Program => {
    const flags = ['--name', name, '--listen-client-urls', url, '--listen-peer-urls', peerUrl]
    const run = new Program([process.execPath, path, ...flags, ...more], { cwd })
    runs.push(run)
    return run
  }
  const votes = async (): Promise<boolean> => (await fetch(`${url}/readyz`)).ok
  return { dataDir: join(cwd, `${name}.etcd`), port, peerUrl, client, start, votes }
}

/** Starts a cluster of `a` with one key, and prepares `b`. */
async function begin() {
  const [a, b] = [await prepare('a'), await prepare('b')]
  const initial = a.start('--initial-advertise-peer-urls', a.peerUrl)
  await initial.says(ready)
  await waitFor('a put', () => a.client.put('color', 'green'))
  const joining = [
    '--initial-cluster-state=existing',
    `--initial-cluster=a=${a.peerUrl},b=${b.peerUrl}`,
  ]
  return { a, b, initial, joining }
}

/** Repeats a change until it has its effect, because a new leader can refuse it. */
function repeat(change: () => Promise<unknown>, isDone: () => Promise<boolean>): Promise<unknown> {
  return waitFor('the change of the members', () => change().then(isDone, isDone))
}

test('an added voter joins, starts again without the list, and moves', { timeout }, async () => {
  const { a, b, initial, joining } = await begin()
  const early = await b.start(...joining).ended
  expect([early.status, existsSync(b.dataDir)]).toEqual([1, false])
  expect(early.stderr).toContain(`run: etcdctl member add b --peer-urls ${b.peerUrl}`)
  const ID = await a.client.addMember(b.peerUrl)
  const joined = b.start(...joining)
  await joined.says(ready)
  await waitFor('the vote of b', b.votes)
  const moved = `http://127.0.0.1:${(await freePorts(1))[0]}`
  await Promise.all([initial.kill(), joined.kill()])
  const runs = [a.start(), b.start()] as const
  await Promise.all(runs.map((run) => run.says(ready)))
  expect((await waitFor('a read', () => b.client.range({ key }))).count).toBe(1)
  await runs[1].kill()
  await b.start('--listen-peer-urls', moved, '--initial-advertise-peer-urls', moved).says(ready)
  const { members } = await waitFor('the update', () =>
    b.client.changeMember('Update', ID, [moved]),
  )
  expect(members).toMatchObject([{ name: 'a' }, { ID, name: 'b', peerURLs: [moved] }])
})

test('a server that is killed while it joins continues at its next start', {
  timeout,
}, async () => {
  const { a, b, joining } = await begin()
  await a.client.addMember(b.peerUrl)
  const first = b.start(...joining)
  await waitFor('its name', async () => (await a.client.members())[1]?.name === 'b')
  await first.kill()
  await b.start(...joining).says(ready)
  await waitFor('the vote of b', b.votes)
})

test('a server joins after a start without the state existing', { timeout }, async () => {
  const { a, b, joining } = await begin()
  await a.client.addMember(b.peerUrl)
  const mistaken = b.start(...joining.slice(1), '--initial-advertise-peer-urls', b.peerUrl)
  await mistaken.says(/listening on/)
  const put = expect(b.client.put('color', 'red')).rejects.toThrow('UNAVAILABLE')
  await mistaken.says(/ warn +(?!without an effect)/)
  await mistaken.kill()
  await put
  expect((await mistaken.ended).stderr).not.toMatch(ready)
  await b.start(...joining).says(ready)
  await waitFor('the vote of b', b.votes)
})

test('a wrong URL of either member can be corrected through the other', { timeout }, async () => {
  const { a, b, joining } = await begin()
  await a.client.addMember(b.peerUrl)
  await b.start(...joining).says(ready)
  await waitFor('the vote of b', b.votes)
  for (const [at, { ID, peerURLs }] of (await b.client.members()).entries()) {
    const { client } = at === 0 ? b : a
    for (const urls of [['http://127.0.0.1:1'], peerURLs]) {
      await waitFor('the update', () => client.changeMember('Update', ID, urls))
      for (const one of [a, b]) await waitFor('a put', () => one.client.put('color', 'red'))
    }
  }
})

test('a learner only reads until it is promoted, and replaces the initial member', {
  timeout,
}, async () => {
  const { a, b, initial, joining } = await begin()
  const ID = await a.client.addMember(b.peerUrl, true)
  await b.start(...joining).says(ready)
  await waitFor(
    'the key',
    async () => (await b.client.range({ key, serializable: true })).count > 0,
  )
  const refusal = { code: 9, details: 'etcdserver: rpc not supported for learner' }
  await expect(b.client.put('color', 'red')).rejects.toMatchObject(refusal)
  await expect(b.client.range({ key })).rejects.toMatchObject(refusal)
  await repeat(() => a.client.changeMember('Promote', ID), b.votes)
  const [first] = await b.client.members()
  const isAlone = async (): Promise<boolean> => (await b.client.members()).length === 1
  await repeat(() => b.client.changeMember('Remove', first?.ID ?? 0n), isAlone)
  const { status, stderr } = await initial.ended
  expect(status).toBe(0)
  expect(stderr).toContain('stopping after its removal')
  // The initial member has not tried to reach the member by its id from before its start.
  expect(stderr).not.toMatch(/ \.l[0-9a-f]{16}/)
  const again = await a.start().ended
  expect(again).toMatchObject({ status: 1, stderr: expect.stringContaining('was removed') })
  await waitFor('a put', () => b.client.put('color', 'red'))
  expect(await b.client.members()).toMatchObject([{ ID, name: 'b', isLearner: false }])
})

test('a voter joins a cluster with users, and serves their tokens', { timeout }, async () => {
  const { a, b, joining } = await begin()
  const initial = new JsonClient(a.port)
  await initial.enableUsers()
  const app = await initial.logIn('app', b.port)
  await (await initial.logIn('root')).call('cluster/member/add', { peerURLs: [b.peerUrl] })
  await b.start(...joining).says(ready)
  await waitFor('the vote of b', b.votes)
  await waitFor('a put', () => app.put('app/color', 'red'))
  await waitFor('a refusal', () =>
    app.put('color', 'red').then(
      () => false,
      ({ message }) => /permission denied/.test(message),
    ),
  )
})
