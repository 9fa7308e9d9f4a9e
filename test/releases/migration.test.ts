/** A cluster of the key-value machine becomes a store, whatever data each of its servers has. */

import { bytesCodec, connectStore, openAdmin, openServer, openStore } from 'kontiki'
import { migrationCommand } from 'kontiki/internal/cluster/first-release/index.js'
import { SessionMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import { decodeStoreCommand, MigratingStore } from 'kontiki/internal/store/machine/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { Counter } from '../harness/machines.ts'
import { waitFor } from '../harness/waiting.ts'
import { type KeyRow, keysOf, type Place } from './programs.ts'
import { newPlaces, threeServers, unpack } from './recordings.ts'

const oldKeys = threeServers.contents as KeyRow[]

async function open(place: Place) {
  const store = await openStore({ ...place, values: bytesCodec })
  onTestFinished(() => store.close())
  return store
}

type Member = Awaited<ReturnType<typeof open>>

/** The digest covers every result since the first entry, also those of the old release. */
async function expectEqualStates(members: readonly Member[]): Promise<void> {
  await waitFor('equal states', () => {
    const states = members.map(({ server }) => {
      const { lastApplied, digest, machine } = server.status()
      return { lastApplied, digest, machine: { ...machine, heldBytes: 0 } }
    })
    for (const state of states) expect(state).toEqual(states[0])
    return true
  })
  for (const [key] of await keysOf(members[0] as Member)) {
    const read = await Promise.all(members.map((one) => one.get(key, { consistency: 'stale' })))
    for (const entry of read) expect(entry).toEqual(read[0])
  }
}

test.each([
  { late: 2, added: ['uncommitted'], what: 'c, and commit the last entry of a' },
  { late: 0, added: [], what: 'a, which loses its last entry' },
])('two servers migrate before $what', async ({ late, added }) => {
  const places = await unpack(threeServers)
  const early = await Promise.all(places.filter((_, at) => at !== late).map(open))
  const [store] = early as [Member]
  const keys = await keysOf(store)
  expect(keys.filter(([key]) => !added.includes(key))).toEqual(oldKeys)
  expect(keys).toHaveLength(oldKeys.length + added.length)

  // The last change of the old cluster deleted a key. Its token is not used again either.
  const lock = oldKeys.find(([key]) => key === 'lock') as KeyRow
  const { revision } = await store.put('lock', Uint8Array.of(1))
  expect(revision).toBeGreaterThan(Math.max(...oldKeys.map((row) => row[4])) + 2)
  expect(await store.get('lock')).toMatchObject({ version: lock[2] + 1, createRevision: lock[3] })
  const all = [...early, await open(places[late] as Place)]
  await expectEqualStates(all)
  await waitFor('snapshots of the store', () => {
    return all.every(({ server }) => server.status().snapshotIndex >= revision - 1)
  })
})

test('the command of a client that waits during the migration is one of the store', async () => {
  const places = await unpack(threeServers)
  const client = connectStore({ servers: places[0].servers, timeoutMs: 60_000 })
  onTestFinished(() => client.close())
  const members = await Promise.all(places.map(open))
  const [read] = await Promise.all([
    members[2]?.get('color', { consistency: 'stale' }),
    members[0]?.put('early', Buffer.from('2')),
    client.put('remote', 1),
  ])
  expect(Buffer.from(read?.value ?? []).toString()).toBe('blue')
  expect((await client.get('early'))?.value).toBe(2)
  expect((await client.get('remote'))?.value).toBe(1)
})

test('a new member replays the old log, unless it has another machine', async () => {
  const places = await unpack(threeServers)
  // Only a can become leader, and it has the whole log.
  const members = await Promise.all([open(places[0]), open(places[2])])
  const admin = openAdmin({ servers: places[0].servers })
  onTestFinished(() => admin.close())
  // The log has the addresses of the recording, so the new servers list the current ones.
  const [d, e] = (await newPlaces('d', 'e')).map((one) => {
    return { ...one, servers: { ...places[0].servers, [one.id]: one.servers[one.id] as string } }
  }) as [Place, Place]
  await members[0].put('new', Uint8Array.of(1))
  await admin.removeServer('b')
  const joined = await open({ ...d, join: true })
  await admin.addServer('d', joined.server.address)
  await expectEqualStates([...members, joined])
  expect(members[0].server.status().firstLogIndex).toBe(1)
  await joined.close()
  await expectEqualStates([...members, await open(d)])

  const other = await openServer({ ...e, join: true, stateMachine: new Counter() })
  const failure = new Promise((resolve) => other.on('error', resolve))
  admin.addServer('e', other.address).catch(() => {})
  expect(await failure).toMatchObject({ code: 'OTHER_MACHINE' })
  await other.close()
})

test('snapshots before and after the conversion restore the same state', () => {
  // The put of the key config/colors is also a valid command of the store.
  const ambiguous = Buffer.from(`\x01\x0dconfig/colors\x56${'x'.repeat(86)}\x00`)
  expect(decodeStoreCommand(ambiguous)?.kind).toBe('publish')
  const put = (key: string) => Buffer.from(`\x01\x01${key}\x01v\x00`)
  const commands = [put('b'), ambiguous, put('a'), migrationCommand, migrationCommand, put('c')]
  const states = commands.map((_, restartAt) => {
    const create = () => {
      const store = new MigratingStore()
      store.beginAsKeyValue()
      return { store, machine: new SessionMachine(store) }
    }
    let running = create()
    for (const [at, command] of commands.entries()) {
      running.machine.apply({ kind: 'command', index: at + 2, term: 1, command })
      if (at !== restartAt) continue
      const snapshot = [...running.machine.snapshot()]
      running = create()
      running.machine.restore(snapshot)
    }
    expect(running.store.describe()).toMatchObject({ keys: 3, revision: 5, compactRevision: 5 })
    return Buffer.concat([...running.machine.snapshot()])
  })
  for (const state of states) expect(state).toEqual(states[0])
})
