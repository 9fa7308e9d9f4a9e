/** Every public call refuses bad values with a clear error, changes nothing, and keeps working. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import {
  ofCommands,
  ofOperations,
  ofQueries,
  type Place,
  settingsOf,
  unclearAnswers,
} from '../../../../test/harness/bad-values.ts'
import {
  connectStore,
  defineMachine,
  type KontikiServer,
  openAdmin,
  openClient,
  openServer,
  openStore,
  type Store,
} from '../../src/index.ts'

const place = { id: 'a', servers: 'a=127.0.0.1:0', timeoutMs: 60_000 }
const inMemory = { ...place, storage: 'memory' } as const
const machine = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
  queries: { count: (state) => state.count },
})
const act = async () => {}

function closing<Open extends { close(): Promise<void> }>(open: Open): Open {
  onTestFinished(() => open.close())
  return open
}

function keyPlaces(store: Store): Place[] {
  const all = { prefix: '' }
  return [
    ...settingsOf(ofQueries, {
      get: (bad) => store.get('k', bad),
      ready: (bad) => store.ready(bad),
    }),
    ...settingsOf(
      { ...ofQueries, pageSize: 'count' },
      { entries: (bad) => store.entries(all, bad).next() },
    ),
    ...settingsOf(
      { ...ofCommands, ttl: 'duration' },
      {
        put: (bad) => store.put('k', 1, bad),
        putIfAbsent: (bad) => store.putIfAbsent('k', 1, bad),
        increment: (bad) => store.increment('k', 1, bad),
        update: (bad) => store.update('k', () => 1, bad),
      },
    ),
    ...settingsOf(ofCommands, {
      delete: (bad) => store.delete('k', bad),
      setTtl: (bad) => store.setTtl('k', 1, bad),
      transaction: (bad) => store.transaction({ do: [{ put: 'k', value: 1 }] }, bad),
    }),
    ...settingsOf(
      { signal: 'signal', onError: 'function' },
      {
        watch: (bad) => store.watch(all, bad).next(),
        observe: (bad) => store.observe(all, bad).next(),
      },
    ),
    ['watch fromRevision', 'count', (fromRevision) => store.watch(all, { fromRevision }).next()],
    ...(['get', 'delete', 'increment', 'typed', 'watch'] as const).map((name): Place => {
      return [`${name} key`, 'text', (key) => store[name](key)]
    }),
    ['entries key', 'text', (key) => store.entries(key).next()],
    ['observe key', 'text', (key) => store.observe(key).next()],
    ['put key', 'text', (key) => store.put(key, 1)],
    ['putIfAbsent key', 'text', (key) => store.putIfAbsent(key, 1)],
    ['setTtl key', 'text', (key) => store.setTtl(key, 1)],
    ['setTtl ttl', 'duration', (ttl) => store.setTtl('k', ttl)],
    ['update key', 'text', (key) => store.update(key, () => 1)],
    ['update change', 'function', (change) => store.update('k', change)],
    ['typed values', 'function', (values) => store.typed('a/', values)],
    ['transaction do', 'function', (list) => store.transaction({ do: list })],
    ['transaction if', 'function', (list) => store.transaction({ if: list })],
    ['transaction operation', 'text', (one) => store.transaction({ do: [one] })],
    ['transaction condition', 'text', (one) => store.transaction({ if: [one] })],
  ]
}

function lockPlaces(store: Store): Place[] {
  const election = store.election('e')
  return [
    ...settingsOf(ofOperations, { lease: (bad) => store.lease(5, bad) }),
    ...settingsOf(ofQueries, { leader: (bad) => election.leader(bad) }),
    ...settingsOf(
      { signal: 'signal', ttl: 'duration' },
      {
        lock: (bad) => store.lock('k', act, bad),
        campaign: (bad) => election.campaign(bad),
        run: (bad) => election.run(act, bad),
      },
    ),
    ...settingsOf(
      { signal: 'signal' },
      {
        retry: (bad) => store.retry(act, bad),
        'election.observe': (bad) => election.observe(bad).next(),
        every: (bad) => store.every('k', 1, act, bad),
      },
    ),
    ['lease ttl', 'duration', (ttl) => store.lease(ttl)],
    ['lock wait', 'duration', (wait) => store.lock('k', act, { wait })],
    ['lock name', 'name', (name) => store.lock(name, act)],
    ['lock action', 'function', (action) => store.lock('k', action)],
    ['election name', 'name', (name) => store.election(name).leader()],
    ['run action', 'function', (action) => election.run(action)],
    ['retry action', 'function', (action) => store.retry(action)],
    ['every interval', 'duration', (interval) => store.every('k', interval, act)],
    ['every task', 'function', (task) => store.every('k', 1, task)],
    ['every onError', 'function', (onError) => store.every('k', 1, act, { onError })],
    ['every timeZone', 'count', (timeZone) => store.every('k', '0 * * * *', act, { timeZone })],
  ]
}

function machinePlaces({ commands, queries }: ReturnType<typeof machine.callsOf>): Place[] {
  return [
    ...settingsOf(ofCommands, { command: (bad) => commands.add(undefined, bad) }),
    ...settingsOf(ofQueries, { query: (bad) => queries.count(undefined, bad) }),
  ]
}

function serverPlaces(server: KontikiServer): Place[] {
  const bytes = Uint8Array.of(1)
  return [
    ...settingsOf(ofOperations, { 'server.ready': (bad) => server.ready(bad) }),
    ...settingsOf(ofCommands, { 'server.propose': (bad) => server.propose(bytes, bad) }),
    ...settingsOf(ofQueries, { 'server.query': (bad) => server.query(bytes, bad) }),
    ['server.on', 'function', (listener) => server.on('leader', listener)],
  ]
}

test.each(['member', 'worker', 'client'])('the store of a %s', async (kind) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-bad-values-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true }))
  const settings = {
    ...place,
    dataDir,
    bootstrap: true,
    segmentBytes: 1 << 20,
    machines: { machine },
  }
  const member = closing(await openStore(settings))
  const own = kind === 'worker' ? closing(await openStore(settings)) : member
  const remote = { servers: member.server.address, timeoutMs: 60_000, machines: { machine } }
  const store = kind === 'client' ? closing(connectStore(remote)) : own
  const { revision } = await store.put('k', 0)
  const places = [
    keyPlaces(store),
    lockPlaces(store),
    machinePlaces(store.machines.machine),
    serverPlaces(own.server),
  ]
  expect(await unclearAnswers(places.flat())).toEqual([])
  expect(await store.put('k', 1)).toEqual({ revision: revision + 1 })
  expect(await store.machines.machine.commands.add()).toBe(1)
})

test('a server and a client of a machine', async () => {
  const server = closing(await openServer({ ...inMemory, machine }))
  const client = closing(openClient({ servers: server.address, machine, timeoutMs: 60_000 }))
  const others = settingsOf(ofOperations, {
    ready: (bad) => server.ready(bad),
    status: (bad) => client.status(bad),
  })
  expect(
    await unclearAnswers([...machinePlaces(server), ...machinePlaces(client), ...others]),
  ).toEqual([])
  expect(await client.commands.add()).toBe(1)
})

test('an administrator', async () => {
  const { address } = closing(await openServer({ ...inMemory, machine }))
  const admin = closing(openAdmin({ servers: address }))
  const places: Place[] = [
    ...settingsOf(ofOperations, {
      members: (bad) => admin.members(bad),
      takeSnapshot: (bad) => admin.takeSnapshot(address, bad),
    }),
    ...settingsOf(
      { ...ofOperations, stallTimeoutMs: 'timeoutMs', onProgress: 'function' },
      {
        addServer: (bad) => admin.addServer('b', address, bad),
        inviteServer: (bad) => admin.inviteServer('b', address, bad),
        promoteServer: (bad) => admin.promoteServer('b', bad),
        removeServer: (bad) => admin.removeServer('b', bad),
        updateServer: (bad) => admin.updateServer('a', address, bad),
        replaceServer: (bad) => admin.replaceServer('a', 'b', address, bad),
        transferLeadership: (bad) => admin.transferLeadership('a', bad),
      },
    ),
    ...settingsOf(
      { signal: 'signal', onProgress: 'function' },
      { backup: (bad) => admin.backup(bad as object).next() },
    ),
    ['addServer id', 'text', (id) => admin.addServer(id, address)],
    ['addServer address', 'text', (at) => admin.addServer('b', at)],
    ['removeServer id', 'text', (id) => admin.removeServer(id)],
  ]
  expect(await unclearAnswers(places)).toEqual([])
  expect((await admin.members({ timeoutMs: 60_000 })).members).toHaveLength(1)
})

test('a timeout beyond the longest timer of Node does not end a call at once', async () => {
  const store = closing(await openStore(inMemory))
  const updates = [1, 2].map((value) => store.update('k', () => value, { timeoutMs: 2 ** 40 }))
  expect(await Promise.all(updates)).toEqual([1, 2])
})
