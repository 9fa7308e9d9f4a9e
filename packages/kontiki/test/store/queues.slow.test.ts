/** A queue on a real server: under access control, and on a member of the last release. */
import { expect, onTestFinished, test } from 'vitest'
import { loadRelease } from '../../../../test/releases/libraries.ts'
import { connectStore } from '../../src/index.ts'
import { type AccessChange, keysWithPrefix } from '../../src/store/machine/index.ts'
import { openStoreMember } from '../../src/store/open-store/index.ts'

const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const

test("a user needs only the queue's prefix, and a denied change fails only its job", async () => {
  const member = await openStoreMember(alone)
  onTestFinished(() => member.close())
  const passwordHash = await member.guard.passwords.hash('secret')
  const keys = keysWithPrefix(new TextEncoder().encode('_kontiki/queues/mine/'))
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'addUser', user: 'ada', passwordHash },
    { action: 'addRole', role: 'app' },
    { action: 'grantRole', user: 'ada', role: 'app' },
    { action: 'grantPermission', role: 'app', type: 'readWrite', keys },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) await member.propose({ kind: 'access', change })
  const login = { user: 'ada', password: 'secret' }
  const ada = connectStore({ servers: member.server.address, login, timeoutMs: 30_000 })
  onTestFinished(() => ada.close())
  const queue = ada.queue<boolean>('mine')
  for (const id of ['denied', 'good']) await queue.add(id === 'denied', { id })
  void queue.work((writes, run) => void (writes && run.changes.push({ put: 'other', value: 1 })), {
    concurrency: 2,
    onError: () => {},
  })
  expect(await queue.get('good', { wait: 60 })).toMatchObject({ state: 'done', attempt: 1 })
  expect((await queue.get('denied', { wait: 60 }))?.error).toMatch(/permission denied/)
  expect(await queue.cancel('denied')).toBe(true)
  expect(await queue.counts()).toEqual({ waiting: 0, running: 0, done: 1, failed: 0 })

  await expect(ada.queue('other').add(1)).rejects.toMatchObject({ code: 'permissionDenied' })
  const refusal = await new Promise((onError) => ada.queue('other').work(() => {}, { onError }))
  expect(String(refusal)).toMatch(/the prefix _kontiki\/queues\/other\/: permission denied/)
})

test('a queue works on a member of the last release, which can still read all keys', async () => {
  const { kontiki } = await loadRelease()
  const old = await kontiki.openStore(alone)
  onTestFinished(() => old.close())
  const store = connectStore({ servers: old.server.address, timeoutMs: 30_000 })
  onTestFinished(() => store.close())
  const queue = store.queue<number, number>('q')
  const added = await Promise.all([1, 2, 3, 4].map((n) => queue.add(n)))
  await queue.add(5, { delay: '1h' })
  void queue.work((n) => 2 * n, { concurrency: 3 })
  const jobs = await Promise.all(added.map(({ id }) => queue.get(id, { wait: 60 })))
  expect(jobs.map((job) => job?.result)).toEqual([2, 4, 6, 8])
  for await (const { key } of old.entries({ prefix: '' })) expect(key).toMatch(/^_kontiki\/queues/)
})
