/** Channels with real members: threads, workers, clients, roles, a restore, an earlier release. */
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { alias, directory, kontiki, open, storeApi } from '../../../../test/harness/built-stores.ts'
import { publishAll, take, takeMessages } from '../../../../test/harness/channels.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { hashPassword, newSecret } from '../../src/store/access/index.ts'
import { type AccessChange, keysWithPrefix } from '../../src/store/machine/index.ts'
import { bytesOf } from '../../src/store/protocol/index.ts'

async function newPlace() {
  const [port] = await freePorts(1)
  return { id: 'a', servers: `a=127.0.0.1:${port}`, bootstrap: true, dataDir: directory() }
}

function connect(servers: string, login?: { user: string; password: string }) {
  const client = kontiki.connectStore({ servers, timeoutMs: 60_000, ...(login && { login }) })
  onTestFinished(() => client.close())
  return client
}

test.each([false, true])('a member, a worker and a client agree; thread: %s', async (thread) => {
  const place = await newPlace()
  const member = await open({ ...place, thread })
  const worker = await open({ ...place, dataDir: alias(place.dataDir) })
  const channels = [member, worker, connect(place.servers)].map((one) => one.channel<string>('c'))
  const subscriptions = channels.map((channel) => channel.subscribe())
  const messages = ['a', 'b', 'x'.repeat(2 ** 20 - 2)]
  const ids: { id: string }[] = []
  for (const channel of channels) ids.push(...(await publishAll(channel, messages)))
  const expected = ids.map(({ id }, at) => [id, messages[at % 3]?.length])
  for (const subscription of subscriptions) {
    const received = await take(9, subscription)
    expect(received.map(({ id, message }) => [id, message.length])).toEqual(expected)
  }
})

test.each([false, true])('a closing member stores its messages; thread: %s', async (thread) => {
  const settings = { dataDir: directory(), thread }
  const member = await open(settings)
  const { id: after } = await member.channel('c').publish(0)
  await Promise.all([publishAll(member.channel('c'), [1, 2]), member.close()])
  const restarted = await open(settings)
  expect(await takeMessages(2, restarted.channel('c').subscribe({ after }))).toEqual([1, 2])
})

test('a role needs write to publish and read to subscribe, for each channel', async () => {
  const place = await newPlace()
  await open(place)
  const admin = new storeApi.StoreClient({ servers: place.servers, timeoutMs: 60_000 })
  onTestFinished(() => admin.close())
  const apply = (change: AccessChange) => admin.propose({ kind: 'access', change })
  const keys = keysWithPrefix(bytesOf('_kontiki/channels/c/'))
  const password = 'a password for tests'
  const passwordHash = await hashPassword(password)
  for (const user of ['root', 'read', 'write'] as const) {
    await expect.poll(() => apply({ action: 'addUser', user, passwordHash })).toBeDefined()
    await apply({ action: 'addRole', role: user })
    await apply({ action: 'grantRole', user, role: user })
    if (user !== 'root') await apply({ action: 'grantPermission', role: user, type: user, keys })
  }
  await apply({ action: 'enable', secret: newSecret() })
  const reader = connect(place.servers, { user: 'read', password })
  const writer = connect(place.servers, { user: 'write', password })
  const denied = { code: 'permissionDenied' }
  const subscription = reader.channel('c').subscribe()
  await expect(reader.channel('c').publish(0)).rejects.toMatchObject(denied)
  await expect(writer.channel('c').subscribe().next()).rejects.toMatchObject(denied)
  const calls = ['c/other', 'c'].map((name) => writer.channel(name).publish(1))
  expect(await Promise.allSettled(calls)).toMatchObject([{ reason: denied }, { value: {} }])
  expect(await takeMessages(1, subscription)).toEqual([1])
})

test('a restore ends subscriptions, and refuses the ids of the former cluster', async () => {
  const place = await newPlace()
  const old = await open(place)
  const ids = await publishAll(old.channel('c'), ['in the', 'backup'])
  const file = join(directory(), 'backup')
  await using admin = kontiki.openAdmin({ servers: place.servers })
  await writeFile(file, admin.backup())
  const running = connect(place.servers).channel('c').subscribe()
  ids.push(await old.channel('c').publish('lost'))
  await running.next()
  await old.close()
  const dataDir = join(directory(), 'restored')
  const restore = ['bin/kontiki.js', 'restore', file, '--id', 'a', '--data-dir', dataDir]
  await promisify(execFile)(process.execPath, restore)

  const channel = (await open({ ...place, dataDir })).channel('c')
  const fresh = connect(place.servers).channel('c').subscribe()
  const [first] = await publishAll(channel, [1, 2])
  for (const ended of [running, ...ids.map(({ id }) => channel.subscribe({ after: id }))]) {
    await expect(ended.next()).rejects.toMatchObject({ code: 'compacted' })
  }
  expect(await takeMessages(2, fresh)).toEqual([1, 2])
  expect(await takeMessages(1, channel.subscribe({ after: first?.id }))).toEqual([2])
})
