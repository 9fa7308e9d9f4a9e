/** Situations that need real servers with discovery. test/discovery has those with processes. */
import { cpSync, rmSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { Instances } from '../../../../test/harness/instances.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { connectStore, type MemberStore, openAdmin, openStore } from '../../src/index.ts'

type Three = [MemberStore, MemberStore, MemberStore]

const valueIn = async (store: Pick<MemberStore, 'get'>) => (await store.get('k'))?.value

test('all instances restart with new addresses, and a client follows them', async () => {
  const instances = new Instances()
  const before = await instances.ready('abc')
  const client = connectStore({ discover: instances.discover, timeoutMs: 60_000 })
  const admin = openAdmin({ discover: instances.discover })
  onTestFinished(async () => void (await Promise.all([client.close(), admin.close()])))
  await client.put('k', 'v')
  await instances.close(...before)
  const after = await instances.ready('abc')
  expect(after.map(({ server }) => server.id)).toEqual(before.map(({ server }) => server.id))
  expect(await valueIn(client)).toBe('v')
  const addresses = after.map(({ server }) => server.address).sort()
  const recorded = async () => (await admin.members()).members.map(({ address }) => address).sort()
  await expect.poll(recorded, { timeout: 30_000 }).toEqual(addresses)
})

test('an instance that is replaced returns with its old directory as a learner', async () => {
  const instances = new Instances()
  const [a, b] = (await instances.ready('abc')) as Three
  await a.put('k', 1)
  await instances.ready('d')
  await instances.close(a)
  expect(instances.told).toContainEqual(expect.stringMatching(/^gives the vote of .* has closed$/))
  await b.put('k', 2)
  const [again] = (await instances.ready('a')) as Three
  expect(again.server.status()).toMatchObject({ id: a.server.id, part: 'learner' })
  expect(await valueIn(again)).toBe(2)
})

test('an empty instance takes the name and the address of a voter', async () => {
  const instances = new Instances()
  const [port] = await freePorts(1)
  const same = { id: 'fixed', listen: `127.0.0.1:${port}` }
  const first = await instances.open('a', same)
  await instances.ready('bc')
  await first.put('k', 'v')
  await instances.close(first)
  rmSync(instances.path('a'), { recursive: true })
  const [again] = (await instances.ready('a', same)) as Three
  expect(again.server.status().part).toBe('voter')
  expect(await valueIn(again)).toBe('v')
})

test('an instance that the leader cannot reach says so', async () => {
  const instances = new Instances()
  await instances.ready('a', { size: 1 })
  const [port] = await freePorts(1)
  await instances.open('b', { advertise: `127.0.0.1:${port}` })
  await instances.hears(new RegExp(`^WAITING .* has not added it yet at 127.0.0.1:${port}$`))
})

test('ready() waits while one more failure would stop the cluster', async () => {
  const instances = new Instances()
  const [a, b] = (await instances.ready('abc')) as Three
  await instances.close(a)
  await b.put('k', 'v')
  // On a busy machine, a call can run out of time before the cluster has answered it.
  const outcome = await waitFor('ready() to get an answer', () =>
    b.ready({ timeoutMs: 3000 }).then(
      () => 'ready',
      ({ message }) =>
        /not safe yet to stop another.*; \S+ does not answer$/.test(message) && 'not safe',
    ),
  )
  expect(outcome).toBe('not safe')
  expect(b.server.status().voters).toHaveLength(3)
  await Promise.all([b.ready(), instances.open('d')])
})

test('new instances bootstrap no cluster beside a minority, nor after it has gone', async () => {
  const instances = new Instances()
  const [a, b, c] = (await instances.ready('abc')) as Three
  await instances.close(a, b)
  await waitFor('no leader', () => c.server.status().role !== 'leader')
  const newcomers = await Promise.all([...'def'].map((letter) => instances.open(letter)))
  const waits = /^WAITING .* a cluster exists, but no leader of it answers/
  await waitFor('all to wait', () => instances.told.filter((line) => waits.test(line)).length === 3)
  await instances.close(c, ...newcomers)
  instances.told.length = 0
  const again = await Promise.all([...'def'].map((letter) => instances.open(letter)))
  await instances.hears(waits)
  expect(again.map(({ server }) => server.status().cluster?.clusterId)).toEqual([null, null, null])
})

test('a failing look-up prevents the bootstrap, and a second cluster is reported', async () => {
  const instances = new Instances()
  instances.listed = new Error('the registry is down')
  const a = await instances.open('a', { size: 1 })
  await instances.hears(/^WAITING .* discover has failed: the registry is down$/)
  instances.listed = [a.server.address]
  await a.ready()
  const [port] = await freePorts(1)
  const listen = `127.0.0.1:${port}`
  await instances.ready('b', { size: 1, listen, discover: [listen] })
  instances.listed = null
  await instances.hears(/^SECOND_CLUSTER the instance at .* belongs to cluster \w+, and this one/)
  await waitFor('the status', () =>
    a.server.status().cluster?.refusals[0]?.includes('share no data'),
  )
})

test('a store that was alone grows into a cluster', async () => {
  const instances = new Instances()
  const alone = await openStore({ dataDir: instances.path('a') })
  await alone.put('k', 'v')
  await alone.close()
  const a = await instances.open('a')
  const others = await instances.ready('bc', { discover: [a.server.address] })
  for (const store of others) expect(await valueIn(store)).toBe('v')
  expect(a.server.status().voters).toContain(others[0]?.server.id)
  await instances.close(...others, a)
  await expect(openStore({ dataDir: instances.path('a') })).rejects.toThrow(
    /^servers or discover must be given: .* belongs to a cluster with other members$/,
  )
})

test('a cluster with a list of servers changes to discovery, one server at a time', async () => {
  const instances = new Instances()
  const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const servers = Object.fromEntries(addresses.map((address, at) => ['abc'.charAt(at), address]))
  const listed = await Promise.all(
    Object.entries(servers).map(([id, listen]) => {
      return instances.open(id, { id, servers, listen, bootstrap: true, discover: undefined })
    }),
  )
  await listed[0]?.put('k', 'v')
  for (const store of listed) {
    await instances.close(store)
    await instances.ready(store.server.id, { listen: store.server.address })
  }
  expect(await valueIn(((await instances.ready('d')) as Three)[0])).toBe('v')
})

test('of three copies of a directory that ran alone, one serves and two withdraw', async () => {
  const instances = new Instances()
  const laptop = await openStore({ dataDir: instances.path('image'), segmentBytes: 64 * 1024 })
  await laptop.put('k', 'v')
  await laptop.close()
  for (const letter of 'abc')
    cpSync(instances.path('image'), instances.path(letter), { recursive: true })
  const copies = await Promise.all([...'abc'].map((letter) => instances.open(letter)))
  const withdrawn = () =>
    copies.filter(({ server }) =>
      server.status().cluster?.waiting?.includes('does not participate'),
    )
  await waitFor('two copies to withdraw', () => withdrawn().length === 2)
  await instances.hears(/^DIRECTORY_COPIED .* on a copy of the same data directory/)
  const serving = copies.find((store) => !withdrawn().includes(store)) as MemberStore
  expect(await valueIn(serving)).toBe('v')
  for (const store of withdrawn())
    await expect(store.put('k', 'w', { timeoutMs: 300 })).rejects.toThrow()
  for (const store of await instances.ready('de')) expect(await valueIn(store)).toBe('v')
})

test('each remaining instance logs a lost majority', async () => {
  const instances = new Instances()
  const [a, b] = (await instances.ready('abc')) as Three
  await instances.close(a, b)
  await instances.hears(/^WAITING server \S+ has no leader: a majority of the voters /)
})

test('a running instance that an operator removes joins again', async () => {
  const instances = new Instances()
  await instances.ready('a', { size: 1 })
  const [{ server }] = (await instances.ready('b', { size: 1 })) as Three
  await using admin = openAdmin({ discover: instances.discover })
  instances.told.length = 0
  await admin.removeServer(server.id)
  await instances.hears(new RegExp(`^adds ${server.id} as a learner`))
})
