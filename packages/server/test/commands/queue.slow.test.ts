/** `kontiki queue`, with a real server. */
import { connectStore } from 'kontiki'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Program } from '../../../../test/harness/running.ts'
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
    'queue  state   waiting  running  done  failed  workers  oldest\n' +
      'a/b    paused        0        0     0       3        1       -\n',
  )
  expect(await outputOf('jobs a/b failed')).toMatch(/^3 +1 +\S+Z +\["3"\] +down\\u001b\[2J$/m)
  const first = JSON.parse(await outputOf('jobs a/b failed --json --limit 1'))
  expect(first).toMatchObject({ jobs: [{ id: '1' }], more: true })
  const stderr = expect.stringContaining("pass --yes to delete 3 failed jobs of 'a/b'")
  expect(await run('clear a/b failed')).toMatchObject({ status: 2, stderr })
  expect(await outputOf('cancel a/b 1 --yes')).toBe('deleted 1 job\n')
  expect(await run('retry a/b 1')).toMatchObject({ status: 3, stdout: '' })
  expect(await outputOf('retry-all a/b')).toBe('retried 2 jobs\n')
  isDown = false
  expect(await outputOf('resume a/b --json')).toBe('{"changed":true}\n')
  await queue.get('3', { wait: 60 })
  expect(await outputOf('clear a/b done --yes')).toBe('deleted 2 jobs\n')
  await server.says(/audit: clear by="anonymous" address="127.0.0.1" queue="a\/b" state="done"/)
  const actions = ['pause', 'cancel', 'retry', 'retryAll', 'resume', 'clear']
  expect(server.stderr.match(/(?<=audit: )\w+/g)).toEqual(actions)
})

test("an action needs the permission to write, and is audited with its user's name", async () => {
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
