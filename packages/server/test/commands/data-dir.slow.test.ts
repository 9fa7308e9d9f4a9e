/** The commands reach the member of a program through `--data-dir`. */
import { join } from 'node:path'
import { openStore } from 'kontiki'
import { memberOf } from 'kontiki/internal/store/open-store/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'

function workplace() {
  const place = new Workplace()
  onTestFinished(() => place.remove())
  const run = (line: string, env = {}) => place.run(line.split(' '), '', env)
  const open = async (name: string, settings = {}) => {
    const dataDir = join(place.folder, name)
    const store = await openStore({ dataDir, timeoutMs: 60_000, ...settings })
    onTestFinished(() => store.close())
    return store
  }
  return { run, open }
}

test('kv, status, snapshot and backup work with a member that has no port', async () => {
  const { run, open } = workplace()
  const store = await open('data')
  await store.put('a', 1)
  // A flag takes precedence over a variable.
  const env = { KONTIKI_SERVERS: '127.0.0.1:1' }
  expect(await run('kv put b 2 --data-dir data --timeout 1m', env)).toMatchObject({ status: 0 })
  expect(await store.get('b')).toMatchObject({ value: 2 })
  const status = await run('status --data-dir data --json --timeout 1m')
  expect(JSON.parse(status.stdout).leader.id).toBe(store.server.id)
  expect(await run('snapshot --data-dir data')).toMatchObject({ status: 0, stderr: '' })
  expect(await run('backup copy --data-dir data')).toMatchObject({ status: 0 })
  expect(await run('restore copy --id a --data-dir restored')).toMatchObject({ status: 0 })
  const restored = await open('restored', { id: 'a', servers: { a: '127.0.0.1:0' } })
  expect(await restored.get('b')).toMatchObject({ value: 2 })
})

test("a follower's directory leads to all members, despite a secret and users", async () => {
  const { run, open } = workplace()
  const ports = await freePorts(3)
  const servers = Object.fromEntries(ports.map((port, i) => ['abc'[i], `127.0.0.1:${port}`]))
  const common = { servers, bootstrap: true, secret: '5b0e7d91c3a8f4265d17e9b08c4fa362' }
  const stores = await Promise.all(['a', 'b', 'c'].map((id) => open(id, { id, ...common })))
  await stores[0]?.put('a', 1)
  const follower = await waitFor('a follower', () => {
    return stores.find(({ server }) => server.status().role === 'follower')
  })
  const flags = `--data-dir ${follower.server.id} --timeout 1m`
  for (const change of [
    { action: 'addUser', user: 'root', passwordHash: '' },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: common.secret },
  ] as const) {
    await waitFor('the change', () => memberOf(follower)?.propose({ kind: 'access', change }))
  }
  expect(await run(`kv put b 2 ${flags}`)).toMatchObject({ status: 0 })
  expect(await run(`kv get b ${flags}`)).toMatchObject({ status: 0, stdout: '2\n' })
  const { stdout } = await run(`status --json ${flags}`)
  expect(JSON.parse(stdout).servers).toHaveLength(3)
  expect(await run(`backup copy --data-dir ${follower.server.id}`)).toMatchObject({ status: 0 })
})

test.each(['status', 'explain'])('%s shows what a new instance waits for', async (command) => {
  const { run, open } = workplace()
  const [listen = ''] = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const { server } = await open('data', {
    listen,
    discover: [listen],
    secret: '5b0e7d91c3a8f4265d17e9b08c4fa362',
  })
  await waitFor('the reason', async () => {
    const { stdout, stderr } = await run(`${command} --data-dir data --timeout 1m`)
    expect(stderr).toBe('')
    return stdout.includes(server.status().cluster?.waiting ?? 'a reason')
  })
})

test('a directory without a running member gets a clear error', async () => {
  const { run, open } = workplace()
  await (await open('data')).close()
  expect(await run('status --data-dir data')).toMatchObject({
    status: 1,
    stderr: 'kontiki status: no member is running in data; start it first\n',
  })
  expect((await run('status --data-dir absent')).stderr).toMatch(/^kontiki status: .*absent.*\n$/)
  expect((await run('status --data-dir data --servers a:1')).stderr).toContain('not both')
})
