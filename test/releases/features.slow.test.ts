/** When a cluster activates Kontiki's own features: if it is new, and during an upgrade. */
import * as sqlite from '@kontiki/sqlite'
import * as kontiki from 'kontiki'
import { hashPassword } from 'kontiki/internal/store/access/index.js'
import type { AccessChange } from 'kontiki/internal/store/machine/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import type { DirectoryRecording } from './directory-programs.ts'
import { type Library, loadRelease } from './libraries.ts'
import type { Place } from './programs.ts'
import {
  newPlaces,
  readRecordings,
  recordings,
  unpack,
  unpackCluster,
  writeFiles,
} from './recordings.ts'

beforeAll(provideDriver, 900_000)

const patient = { timeout: 180_000 }
const current: Library = { kontiki, sqlite }

function closedAtEnd<One extends { close(): Promise<unknown> }>(one: One): One {
  onTestFinished(async () => void (await one.close()))
  return one
}

function machinesOf({ kontiki, sqlite }: Library) {
  const counter = kontiki.defineMachine({
    version: 1,
    state: () => ({ count: 0 }),
    commands: { add: (state) => ++state.count },
  })
  return { counter, db: sqlite.defineDatabase({ migrations: ['CREATE TABLE notes (n)'] }) }
}

async function openMember(library: Library, place: Place) {
  return closedAtEnd(await library.kontiki.openStore({ ...place, machines: machinesOf(library) }))
}

async function openStore(library: Library, place: Place) {
  return closedAtEnd(await library.kontiki.openStore(place))
}

type Member = Awaited<ReturnType<typeof openMember>>

/** Returns the features that a server has and does not use, except that of a setting. */
function inactiveOf({ server }: { readonly server: Pick<kontiki.KontikiServer, 'status'> }) {
  const { known, active, unused = [] } = server.status().features ?? expect.fail()
  const isUsed = (name: string) => active?.names.includes(name) && !unused.includes(name)
  return known.names.filter((name) => !isUsed(name) && name !== 'leaseCheckpoints')
}

async function activationOf(name: string, member: Parameters<typeof inactiveOf>[0]) {
  await waitFor(`the activation of ${name}`, () => !inactiveOf(member).includes(name))
}

async function lead(id: string, servers: Place['servers']): Promise<void> {
  await using admin = kontiki.openAdmin({ servers })
  await admin.transferLeadership(id)
}

/** Each of these calls has another result, or fails, without one of the revisions 3 to 5. */
async function expectRevisions(db: sqlite.Database): Promise<void> {
  const changes = await db.transaction(async (tx) => {
    const before = await tx.get('SELECT changes() AS n')
    await tx.run('CREATE TEMP TABLE scratch (n)')
    await tx.run('INSERT INTO scratch VALUES (1), (2)')
    return [before, await tx.get('SELECT changes() AS n')]
  })
  expect(changes).toEqual([{ n: 0 }, { n: 2 }])
  await db.batch([{ sql: 'PRAGMA query_only = 0' }, { sql: 'CREATE TEMP TABLE scratch (n)' }])
}

async function expectStoreFeatures(store: kontiki.Store): Promise<void> {
  await store.put('token', 1, { ttl: '1h' })
  expect(await store.get('token')).toMatchObject({ leaseId: 0n, expiresAt: expect.any(Number) })
  expect(await store.increment('missing', -1, { create: false })).toBe(0)
}

/** Three members of the last release, with the data of an early one, and `a` as their leader. */
async function oldCluster() {
  const last = await loadRelease()
  const places = await unpack(recordings.get('0.2.2: three servers') ?? expect.fail())
  const members = await Promise.all(places.map((place) => openMember(last, place)))
  const [a, b, c] = members as [Member, Member, Member]
  await a.machines.db.run('INSERT INTO notes VALUES (1)')
  await a.machines.counter.commands.add()
  await lead('a', places[0].servers)
  return { last, places, a, b, c }
}

/** Like `oldCluster`, but `c` is dead, so the new features of that release are inactive. */
async function partlyActivatedCluster() {
  const last = await loadRelease()
  const places = await unpack(recordings.get('0.2.2: three servers') ?? expect.fail())
  const [a, b] = await Promise.all([openStore(last, places[0]), openStore(last, places[1])])
  await a.put('users/ada', 1)
  await lead('a', places[0].servers)
  expect(inactiveOf(a)).toEqual(['dataDeletions'])
  return { last, places, a, b }
}

test('a new cluster has all features at its first write', patient, async () => {
  const places = await newPlaces('a', 'b', 'c')
  const open = (place: Place) => openMember(current, { ...place, bootstrap: true })
  const members = await Promise.all(places.map(open))
  await members[0]?.machines.db.run('INSERT INTO notes VALUES (1)')
  expect(inactiveOf(members[0] as Member)).toEqual([])
})

test('an upgraded cluster has all features, and keeps them without a member', patient, async () => {
  const { places, ...old } = await oldCluster()
  const members: Member[] = []
  for (const [at, member] of [old.a, old.b, old.c].entries()) {
    await member.close()
    members.push(await openMember(current, places[at] as Place))
    await members[at]?.ready()
  }
  const [a, b, c] = members as [Member, Member, Member]
  await waitFor('the activation', () => inactiveOf(a).length === 0)
  await c.close()
  await expectStoreFeatures(b)
  await expectRevisions(b.machines.db)
  expect(await b.machines.counter.commands.add()).toBe(2)
  expect(inactiveOf(b)).toEqual([])
})

test('a majority activates the features of the last release before a write', patient, async () => {
  const { places, ...old } = await partlyActivatedCluster()
  await Promise.all([old.a.close(), old.b.close()])
  const [a] = await Promise.all([openStore(current, places[0]), openStore(current, places[1])])
  expect(await a.delete({ prefix: 'users/' })).toMatchObject({ deleted: 1 })
})

test('a new client works while the last release leads', patient, async () => {
  const { places, a } = await oldCluster()
  const { servers } = places[0]
  await using client = kontiki.connectStore({ servers, machines: machinesOf(current) })
  await expectStoreFeatures(client)
  await expectRevisions(client.machines.db)
  expect(a.server.status().role).toBe('leader')
})

test('a new member activates what the last release could not, and back', patient, async () => {
  const { last, places, ...old } = await partlyActivatedCluster()
  await old.b.close()
  const b = await openStore(current, places[1])
  await activationOf('dataDeletions', b)
  expect(await b.delete({ prefix: 'users/' })).toMatchObject({ deleted: 1 })
  await b.close()
  const back = await openStore(last, places[1])
  expect(await back.get('users/ada')).toBeNull()
})

test(
  'a new member works beside the last release and a dead member, and back',
  patient,
  async () => {
    const { last, places, ...old } = await oldCluster()
    await old.b.close()
    await old.c.close()
    const b = await openMember(current, places[1])
    await expectStoreFeatures(b)
    await expectRevisions(b.machines.db)
    await b.close()
    const back = await Promise.all([openMember(last, places[1]), openMember(last, places[2])])
    for (const member of [old.a, ...back]) {
      expect(await member.get('token')).toMatchObject({ value: 1 })
      await member.machines.db.run('INSERT INTO notes VALUES (2)')
    }
    await old.a.machines.db.compare()
  },
)

test('access control does not keep a new member from taking the leadership', patient, async () => {
  const { places, b } = await partlyActivatedCluster()
  const { servers, timeoutMs } = places[0]
  const client = closedAtEnd(new StoreClient({ servers, timeoutMs }))
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash: await hashPassword('secret') },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) await client.propose({ kind: 'access', change })
  await b.close()
  await activationOf('dataDeletions', await openStore(current, places[1]))
})

test('an early database has all revisions at its first transaction', patient, async () => {
  const [{ dataDir } = expect.fail()] = await newPlaces('a')
  const recorded = readRecordings<DirectoryRecording>('0.2.2.directories.json.gz')
  writeFiles(dataDir, recorded['database, log only']?.files ?? expect.fail())
  await using db = await sqlite.openDatabase({ dataDir, reserveBytes: 0 })
  await expectRevisions(db)
  expect(inactiveOf(db)).toEqual([])
})

test('a new member activates the revision that the last release could not', patient, async () => {
  const last = await loadRelease()
  const places = await unpackCluster('0.6.0: no sales')
  const procedures = { sell: { 1: () => {} }, note: { 1: () => {} } }
  const open = async (library: Library, place: Place) =>
    closedAtEnd(await library.sqlite.openDatabase({ ...place, procedures }))
  const [a, b] = await Promise.all([open(last, places[0]), open(last, places[1])])
  await a.ready()
  await lead('a', places[0].servers)
  expect(inactiveOf(a)).toContain('disk.revision-6')
  await b.close()
  const db = await open(current, places[1])
  await activationOf('disk.revision-6', db)
  await expectRevisions(db)
  await a.get('SELECT 1')
  expect(inactiveOf(a)).toEqual([])
})
