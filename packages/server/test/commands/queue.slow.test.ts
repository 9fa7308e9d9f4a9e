/** `kontiki queue`, with a real server. */
import { once } from 'node:events'
import { connectStore, openStore } from 'kontiki'
import { memberOf, type RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import type { Program } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { extend } from '../../src/page/store.ts'
import { Store } from '../store.ts'

let cluster: Store
let server: Program

beforeAll(async () => {
  cluster = await Store.make(['a'])
  server = await cluster.start('a')
})

afterAll(() => cluster.remove())

const run = (line: string, environment = {}) => {
  return cluster.run(['queue', ...line.split(' '), '--timeout=60s'], '', environment)
}
const outputOf = async (line: string) => (await run(line)).stdout

test('an operator pauses, retries all, resumes and clears, and is audited', async () => {
  const store = connectStore({ servers: [...cluster.addresses.values()], timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  const queue = store.queue('a/b')
  let isDown = true
  void queue.work(() => isDown && Promise.reject('down\u001b[2J'), { attempts: 1, onError() {} })
  for (const id of ['1', '2', '3'])
    await queue.get((await queue.add([id], { id })).id, { wait: 60 })
  expect(await outputOf('pause a/b')).toBe('paused a/b\n')
  expect(await outputOf('list')).toBe(
    'queue  state   waiting  running  done  failed  workers  oldest  delayed\n' +
      'a/b    paused        0        0     0       3        1       -        0\n',
  )
  expect(await outputOf('jobs a/b failed')).toMatch(/^3 +1 +\S+Z +\["3"\] +down\\u001b\[2J$/m)
  const first = JSON.parse(await outputOf('jobs a/b failed --json --limit 1'))
  expect(first).toMatchObject({ jobs: [{ id: '1' }], more: true })
  const stderr = expect.stringContaining("--yes is needed to delete 3 failed jobs of 'a/b'")
  const stdout = expect.stringContaining('"code":"INVALID_OPTION"')
  expect(await run('clear a/b failed --json')).toMatchObject({ status: 2, stderr, stdout })
  expect(await run('pause typo')).toMatchObject({ status: 3, stdout: '' })
  expect((await run('jobs a/b done')).stderr).not.toContain('no queue')
  await queue.cancel('1')
  expect(await outputOf('retry-all a/b')).toBe('retried 2 jobs\n')
  isDown = false
  expect(await outputOf('resume a/b --json')).toBe('{"changed":true}\n')
  await queue.get('3', { wait: 60 })
  expect(await outputOf('clear a/b done --yes')).toBe('deleted 2 jobs\n')
  await server.says(/audit: clear by="anonymous" address="127.0.0.1" queue="a\/b" state="done"/)
  const actions = ['pause', 'retryAll', 'resume', 'clear']
  expect(server.stderr.match(/(?<=audit: )\w+/g)).toEqual(actions)
})

test('an operator sees names, progress and delayed jobs, in pages', async () => {
  const store = connectStore({ servers: [...cluster.addresses.values()], timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  const queue = store.queue('videos')
  for (const id of ['b', 'c', 'a']) await queue.add(1, { id, delay: '1h' })
  await queue.add(2, { id: 'now', name: 'cut\u001b' })
  void queue.work((_, { updateProgress, signal }) => {
    updateProgress({ percent: 40 })
    return once(signal, 'abort')
  })
  await waitFor('the progress', async () => (await queue.get('now'))?.progress)
  expect(await outputOf('jobs videos running')).toMatch(
    /^id +name +attempts +due +progress +input +error\nnow +cut\\u001b +1 +\S+ +{"percent":40} +2/,
  )
  expect(JSON.parse(await outputOf('list videos --json')).queues).toMatchObject([{ delayed: 3 }])
  expect(await run('jobs videos delayed --newest-first --offset 1 --limit 1')).toMatchObject({
    stdout: expect.stringMatching(/^id +attempts +due +input +error\nc .*\n$/),
    stderr: expect.stringContaining('--offset 2'),
  })
})

test.each([
  'resume typo',
  'retry-all typo',
  'clear typo done --yes',
  'jobs typo done',
  'list typo',
])('%s succeeds as for an empty queue, and prints a hint', async (line) => {
  const stderr = expect.stringContaining("no queue 'typo'")
  expect(await run(line)).toMatchObject({ status: 0, stderr })
})

test("an action needs the permission to write, and is audited with its user's name", async () => {
  const store = connectStore({ servers: [...cluster.addresses.values()], timeoutMs: 60_000 })
  await store.queue('mine').add(1)
  await store.close()
  const lines = [
    ...['add-user root', 'grant-role root root', 'add-user ada', 'add-role app'],
    ...['grant-role ada app', 'grant app readwrite _kontiki/queues/mine/ --prefix', 'enable'],
  ]
  const password = { KONTIKI_NEW_PASSWORD: 'secret' }
  for (const line of lines) {
    expect(await cluster.run(['access', ...line.split(' ')], '', password)).toMatchObject({
      status: 0,
    })
  }
  const ada = { KONTIKI_USER: 'ada', KONTIKI_PASSWORD: 'secret' }
  const refused = await run('pause other --json', ada)
  expect([refused.status, JSON.parse(refused.stdout).error.code]).toEqual([1, 'permissionDenied'])
  expect((await run('pause mine', ada)).status).toBe(0)
  await server.says(/audit: pause by="user:ada" .* queue="mine"/)
  expect(server.stderr).not.toContain('queue="other"')
})

test('an instance that serves the console audits the command too', async () => {
  const store = await openStore({ id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' })
  const events = new BroadcastChannel('audit')
  onTestFinished(() => store.close().then(() => events.close()))
  const onAudit = vi.fn()
  events.onmessage = onAudit
  await extend(memberOf(store) as RunningStore, { port: 0, channel: 'audit' })
  await run(`clear q done --yes --servers ${store.server.address}`)
  await waitFor('the audit event', () => onAudit.mock.lastCall)
  expect(onAudit.mock.lastCall).toMatchObject([{ data: { action: 'clear', outcome: 'unknown' } }])
})
