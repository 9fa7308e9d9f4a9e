/** Additional state machines: one log, rolling deploys, snapshots, clients and access control. */
import { expect, expectTypeOf, onTestFinished, test } from 'vitest'
import { bytesOf, Notebook, textOf } from '../../../../test/harness/notebook.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { bytesCodecs } from '../../src/api/calls/index.ts'
import { checkMachine } from '../../src/api/open-server/index.ts'
import { SessionMachine } from '../../src/consensus/state-machine/index.ts'
import {
  CommandRefused,
  connectStore,
  defineDiskMachine,
  defineMachine,
  openStore,
} from '../../src/index.ts'
import { type AccessChange, StoreMachine } from '../../src/store/machine/index.ts'
import { openStoreMember } from '../../src/store/open-store/index.ts'
import { memberMachine } from '../../src/store/open-store/machines.ts'
import { Places } from '../api/places.ts'

function seatsOf(version: number) {
  return defineMachine({
    version,
    state: () => new Map<string, string>(),
    commands: {
      take(taken, { seat, name }: { seat: string; name: string }) {
        if (seat === '') throw new CommandRefused('no seat')
        if (!taken.has(seat)) taken.set(seat, name)
        return taken.get(seat)
      },
    },
    queries: {
      owner: (taken, seat: string) => taken.get(seat) ?? null,
      version: (_, __: undefined, context) => context.version,
    },
  })
}

const seats = seatsOf(1)

const counter = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
  queries: {},
})

const alone = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const

test('members and clients call additional state machines, with their types', async () => {
  const machines = { seats, counter }
  const store = await openStore({ ...alone, machines })
  const client = connectStore({ servers: store.server.address, machines })
  onTestFinished(() => client.close().then(() => store.close()))
  const owner = await store.machines.seats.commands.take({ seat: '12A', name: 'Ada' })
  expectTypeOf(owner).toEqualTypeOf<string | undefined>()
  await store.put('theme', 'dark')
  expect(await client.machines.seats.commands.take({ seat: '12A', name: 'Bo' })).toBe('Ada')
  expect(await client.machines.counter.commands.add()).toBe(1)
  expect(await client.get('theme')).toMatchObject({ value: 'dark' })
  const refused = client.machines.seats.commands.take({ seat: '', name: 'Bo' })
  await expect(refused).rejects.toMatchObject({
    code: 'REFUSED',
    message: expect.stringContaining('no seat'),
  })
})

test('a possibly local failure withholds only later results of its state machine', async () => {
  let unconfirmed: number | null = null
  const open = (path: string) =>
    Object.assign(new Notebook(path), { unconfirmedIndex: () => unconfirmed })
  const others = defineDiskMachine({ version: 1, open: (path) => new Notebook(path) })
  const machines = { counter, others, notes: defineDiskMachine({ version: 1, open }) }
  const store = await openStore({ ...alone, machines })
  onTestFinished(() => store.close())
  const add = async (name: 'notes' | 'others') =>
    textOf(await store.machines[name].propose(bytesOf('note')))
  await add('notes')
  unconfirmed = store.server.status().lastApplied
  const withheld = add('notes')
  await store.put('theme', 'dark')
  expect(await store.machines.counter.commands.add()).toBe(1)
  expect(await Promise.race([withheld, add('others').then(() => 'withheld')])).toBe('withheld')
  unconfirmed = null
  expect([await withheld, await add('notes')]).toEqual(['2', '3'])
})

test('a machine is active when all members have it, and then none can lack it', async () => {
  const places = await Places.of('a', 'b')
  const first = await Promise.all([places.store('a', {}), places.store('b', {})])
  await first[0].put('theme', 'dark')
  await first[0].close()
  const a = await places.store('a', { seats: seatsOf(2) })
  const { take } = a.machines.seats.commands
  await a.ready()
  const early = take({ seat: '12A', name: 'Bo' }, { timeoutMs: 1000 })
  await expect(early).rejects.toMatchObject({ outcome: 'notApplied' })
  await first[1].close()
  let b = await places.store('b', { seats })
  expect(await take({ seat: '12A', name: 'Ada' })).toBe('Ada')
  expect(await a.machines.seats.queries.version()).toBe(1)
  await b.close()
  b = await places.store('b', { seats: seatsOf(3) })
  await waitFor('version 2', () =>
    b.server.status().features?.active?.names.includes('machines.seats@2'),
  )
  expect(await b.machines.seats.queries.version()).toBe(2)
  await places.admin().takeSnapshot(b.server.address)
  await b.close()
  await expect(places.store('b', {})).rejects.toMatchObject({ code: 'PROGRAM_OUTDATED' })
  b = await places.store('b', { seats: seatsOf(2) })
  expect(await b.machines.seats.queries.owner('12A', { consistency: 'stale' })).toBe('Ada')
  expect(await b.get('theme')).toMatchObject({ value: 'dark' })
})

test('a client of a store without the machine gets NOT_ACTIVE', async () => {
  const store = await openStore(alone)
  const client = connectStore({ servers: store.server.address, machines: { seats } })
  onTestFinished(() => client.close().then(() => store.close()))
  await client.ready()
  const owner = client.machines.seats.queries.owner('12A', { timeoutMs: 600 })
  await expect(owner).rejects.toMatchObject({ code: 'NOT_ACTIVE' })
})

test('a new member gets the machines with the snapshot', async () => {
  const places = await Places.of('a', 'b')
  const settings = { servers: places.only('a'), raft: { trailingEntriesMax: 0 } }
  const a = await places.store('a', { seats, counter }, settings)
  await a.machines.seats.commands.take({ seat: '12A', name: 'Ada' })
  await a.machines.counter.commands.add()
  await places.admin().takeSnapshot(a.server.address)
  const joining = { servers: places.only('b'), bootstrap: false, join: true }
  const b = await places.store('b', { counter, seats }, joining)
  await places.admin().addServer('b', b.server.address)
  expect(await b.machines.counter.commands.add()).toBe(2)
  expect(await b.machines.seats.queries.owner('12A', { consistency: 'stale' })).toBe('Ada')
})

test('until a machine is active, a snapshot is that of a store without machines', () => {
  const hosting = checkMachine(memberMachine({ seats }), bytesCodecs)
  const [one, other] = [hosting, new StoreMachine()].map((machine) => {
    return Buffer.concat([...new SessionMachine(machine).snapshot('a')])
  })
  expect(one).toEqual(other)
})

test('users need the permissions of the key machines/NAME', async () => {
  const notes = defineDiskMachine({ version: 1, open: (path) => new Notebook(path) })
  const machines = { seats, counter, notes, secrets: notes }
  const member = await openStoreMember({ ...alone, machines })
  onTestFinished(() => member.close())
  const passwordHash = await member.guard.passwords.hash('secret')
  const keys = (name: string) => ({ kind: 'key', key: Buffer.from(`machines/${name}`) }) as const
  const changes: AccessChange[] = [
    { action: 'addUser', user: 'root', passwordHash },
    { action: 'grantRole', user: 'root', role: 'root' },
    { action: 'addUser', user: 'ada', passwordHash },
    { action: 'addRole', role: 'app' },
    { action: 'grantRole', user: 'ada', role: 'app' },
    { action: 'grantPermission', role: 'app', type: 'read', keys: keys('seats') },
    { action: 'grantPermission', role: 'app', type: 'readWrite', keys: keys('counter') },
    { action: 'grantPermission', role: 'app', type: 'readWrite', keys: keys('notes') },
    { action: 'enable', secret: 's'.repeat(32) },
  ]
  for (const change of changes) await member.propose({ kind: 'access', change })
  const servers = member.server.address
  const ada = connectStore({ servers, machines, login: { user: 'ada', password: 'secret' } })
  const unauthenticated = connectStore({ servers, machines })
  onTestFinished(() => ada.close().then(() => unauthenticated.close()))
  expect(await ada.machines.counter.commands.add()).toBe(1)
  const taken = ada.machines.seats.commands.take({ seat: '12A', name: 'Ada' })
  await expect(taken).rejects.toMatchObject({ code: 'permissionDenied' })
  expect(await ada.machines.seats.queries.owner('12A')).toBeNull()
  const denied = await new Promise((onError) => ada.every('report', 1, () => {}, { onError }))
  expect(denied).toMatchObject({
    code: 'permissionDenied',
    message: expect.stringMatching(/task 'report'.* every\//),
  })
  const { notes: own, secrets } = ada.machines
  const calls = [own, secrets, own].map((one) => one.propose(bytesOf('text')))
  const ends = await Promise.allSettled([...calls, secrets.query(bytesOf(''))])
  const results = ends.map((end) => ('value' in end ? textOf(end.value) : end.reason.code))
  expect(results).toEqual(['1', 'permissionDenied', '2', 'permissionDenied'])
  await expect(unauthenticated.machines.seats.queries.owner('12A')).rejects.toThrow(/user/)
})

test.each([
  [{ machines: { seats }, thread: true }, /thread must not be true with machines/],
  [{ machines: { 'a/b': seats } }, /one is "a\/b"/],
  [{ machines: { seats: {} } }, /machines.seats must be the result of/],
  [{ machines: seats }, /must be an object of names and machines/],
])('invalid settings are refused: %#', async (settings, message) => {
  await expect(openStore({ ...alone, ...(settings as object) })).rejects.toThrow(message)
})
