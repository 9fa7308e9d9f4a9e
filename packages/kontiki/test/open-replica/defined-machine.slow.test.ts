/** `openReplica` with a state machine from `defineMachine`. */
import { expect, expectTypeOf, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { openReplicaOn } from '../../src/api/open-replica/open-replica.ts'
import { type Runtime, realRuntime } from '../../src/api/open-replica/runtime.ts'
import { withStateMachine } from '../../src/api/open-replica/settings.ts'
import { Random } from '../../src/base/random.ts'
import { defineDiskMachine, defineMachine } from '../../src/index.ts'
import {
  CommandRefused,
  type MachineReplicaSettings,
  memoryStorage,
  openReplica,
  type ReplicaTransport,
  recoverReplica,
} from '../../src/replica.ts'
import { Cluster } from './cluster.ts'

const commands = {
  add(state: { total: number }, amount: number) {
    if (amount < 0) throw new CommandRefused('negative', { reason: { amount } })
    state.total += amount
    return state.total
  },
}
const queries = { state: (state: object) => state }
const first = defineMachine({ version: 1, state: () => ({ total: 0 }), commands, queries })

function second(migrate: (state: { total: number }) => unknown) {
  const state = () => ({ total: 0, unit: 'cents' })
  return defineMachine({ version: 2, state, migrate: { 2: migrate }, commands, queries })
}

const raft = { electionTimeoutMinMs: 50, electionTimeoutMaxMs: 100, heartbeatIntervalMs: 10 }
const ids = ['a', 'b', 'c']

class Members extends Cluster {
  readonly #opened: { close(): Promise<void> }[] = []

  async openWith<Commands, Queries>(
    id: string,
    machine: MachineReplicaSettings<Commands, Queries>['machine'],
    settings: Partial<Omit<MachineReplicaSettings<Commands, Queries>, 'machine'>> = {},
  ) {
    const storage = settings.storage ?? this.storages.get(id) ?? memoryStorage()
    this.storages.set(id, storage)
    const member = await openReplica({
      id,
      voters: settings.join ? undefined : ids,
      machine,
      storage,
      transport: this.network.transport(id),
      timeoutMs: 60_000,
      raft: { ...raft, adaptiveTimeoutMaxMs: 5000 },
      ...settings,
    })
    this.#opened.push(member)
    onTestFinished(async () => void (await Promise.all(this.#opened.map((one) => one.close()))))
    member.on('warning', ({ code, text }) => this.warnings.push(`${id} ${code} ${text}`))
    return member
  }

  startWith<Commands, Queries>(machine: MachineReplicaSettings<Commands, Queries>['machine']) {
    const open = (id: string) => this.openWith(id, machine)
    return Promise.all([open('a'), open('b'), open('c')])
  }
}

test('calls are typed, and keep their results and refusals', async () => {
  const [a, b, c] = await new Members().startWith(first)
  expectTypeOf(a.commands.add).parameter(0).toEqualTypeOf<number>()
  expectTypeOf(a.commands.add).returns.toEqualTypeOf<Promise<number>>()
  expect([await a.commands.add(2), await b.commands.add(3)]).toEqual([2, 5])
  await expect(c.commands.add(-1)).rejects.toMatchObject({
    code: 'REFUSED',
    reason: { amount: -1 },
  })
  expect(await c.queries.state()).toEqual({ total: 5 })
})

test('propose and query name the typed calls that replace them', async () => {
  const a = await new Members().openWith('a', first, { voters: ['a'] })
  const untyped = a as unknown as Record<'propose' | 'query', (input: unknown) => Promise<unknown>>
  await expect(untyped.propose({ add: 1 })).rejects.toThrow('use replica.commands')
  await expect(untyped.query(null)).rejects.toThrow('use replica.queries')
  expect(await a.commands.add(1)).toBe(1)
})

test('a replay and a new member see the time and the seed of each entry', async () => {
  const machine = defineMachine({
    version: 1,
    state: () => [] as [Date, number, string, number][],
    commands: {
      note: (notes, _: null, { dateMs, seed }) => {
        notes.push([new Date(), dateMs, seed.join(), Math.random()])
      },
    },
    queries: { notes: (notes) => notes },
  })
  const members = new Members()
  const [a, b] = await members.startWith(machine)
  const startMs = Date.now()
  await a.commands.note(null)
  await b.takeSnapshot()
  await b.commands.note(null)
  const notes = await a.queries.notes()
  expect(new Set(notes.map(([, , seed]) => seed)).size).toBe(2)
  for (const [date, dateMs] of notes) {
    expect(date).toEqual(new Date(dateMs))
    expect(dateMs).toBeGreaterThanOrEqual(startMs)
  }
  await b.close()
  const restarted = await members.openWith('b', machine)
  const d = await members.openWith('d', machine, { join: true })
  await a.addServer('d')
  for (const member of [restarted, d]) {
    await member.takeSnapshot()
    expect(await member.queries.notes(undefined, { consistency: 'stale' })).toEqual(notes)
  }
})

test('a version is activated once all members have it, over small and lost messages', async () => {
  const members = new Members()
  const random = new Random(1)
  const lossy = (id: string): ReplicaTransport => {
    const transport = members.network.transport(id)
    return { ...transport, send: (to, bytes) => random.chance(0.02) || transport.send(to, bytes) }
  }
  const open = (id: string, machine: typeof first) =>
    members.openWith(id, machine, { transport: lossy(id), messageBytesMax: 4096 })
  const [a, b, c] = await Promise.all([open('a', first), open('b', first), open('c', first)])
  await a.commands.add(2)
  const next = second((state) => ({ ...state, total: 100 * state.total }))
  const upgrade = async (old: typeof a) => {
    await old.close()
    const member = await open(old.id, next)
    await member.ready()
    return member
  }
  const newA = await upgrade(a)
  await upgrade(b)
  await newA.transferLeadership('a')
  expect(await newA.commands.add(1)).toBe(3)
  const newC = await upgrade(c)
  await waitFor('version 2', () => newC.status().features?.active?.version === 2, 60_000)
  expect(await newC.queries.state()).toEqual({ total: 300, unit: 'cents' })

  await newC.close()
  const outdated = open('c', first).then((member) => {
    return new Promise((_, reject) => member.on('error', reject))
  })
  await expect(outdated).rejects.toThrow('this program does not have version 2')
})

/** Returns a runtime whose time passes twenty times as fast. */
function fastRuntime(): Runtime {
  const real = realRuntime()
  return { ...real, now: () => 20 * real.now(), after: (ms, action) => real.after(ms / 20, action) }
}

test('a version is activated over a transport whose round trip exceeds a second', async () => {
  const members = new Members()
  const old = await members.startWith(first)
  for (const member of old) await member.commands.add(1)
  await Promise.all(old.map((member) => member.close()))
  const machine = second((state) => state)
  const raft = {
    electionTimeoutMinMs: 5000,
    electionTimeoutMaxMs: 10_000,
    heartbeatIntervalMs: 500,
  }
  const openings = [...members.storages].map(async ([id, storage]) => {
    const [runtime, direct] = [fastRuntime(), members.network.transport(id)]
    const send = (to: string, bytes: Uint8Array) => runtime.after(600, () => direct.send(to, bytes))
    const settings = { id, voters: ids, machine, storage, transport: { ...direct, send }, raft }
    const member = await openReplicaOn(runtime, withStateMachine(settings))
    onTestFinished(() => member.close())
    return member
  })
  const [member] = await Promise.all(openings)
  await waitFor('version 2', () => member?.status().features?.active?.version === 2, 30_000)
})

test('a new command is refused until all members have it', async () => {
  const members = new Members()
  const [a, b, c] = await members.startWith(first)
  await a.commands.add(2)
  const double = (state: { total: number }) => commands.add(state, state.total)
  const state = () => ({ total: 0 })
  const next = defineMachine({ version: 1, state, commands: { ...commands, double }, queries })
  const upgrade = (old: typeof a) => old.close().then(() => members.openWith(old.id, next))
  const newA = await upgrade(a)
  await expect(newA.commands.double()).rejects.toMatchObject({ code: 'NOT_ACTIVE' })
  await upgrade(b)
  await upgrade(c)
  const isActive = () => newA.status().features?.active?.names.includes('commands.double')
  await waitFor('the new command', isActive, 60_000)
  expect(await newA.commands.double()).toBe(4)
})

test('ready rejects if a migration fails, and the old version keeps working', async () => {
  const members = new Members()
  const [a, b] = await members.startWith(first)
  await a.commands.add(2)
  await a.close()
  const broken = second(() => JSON.parse('{'))
  const newA = await members.openWith('a', broken)
  await expect(newA.ready()).rejects.toMatchObject({ code: 'MIGRATION_FAILED' })
  expect(members.hasWarned(/^a MIGRATION_FAILED/)).toBe(true)
  expect(await b.commands.add(1)).toBe(3)
})

test('a state that keeps a chunk of its snapshot does not change that snapshot', async () => {
  const machine = defineMachine({
    version: 1,
    state: (): Uint8Array => new Uint8Array(1),
    commands: { add: (bytes, amount: number) => bytes.fill((bytes[0] ?? 0) + amount)[0] },
    snapshot: (bytes) => [bytes.slice()],
    restore: ([bytes]) => bytes as Uint8Array,
  })
  const members = new Members()
  const former = await members.openWith('a', machine, { voters: ['a'] })
  await former.commands.add(1)
  await former.takeSnapshot()
  await former.close()
  const a = await members.openWith('a', machine)
  await a.commands.add(1)
  const b = await members.openWith('b', machine, { join: true })
  await a.addServer('b')
  await a.removeServer('a')
  expect(await b.commands.add(1)).toBe(3)
})

test('a storage and its copy open only with their own kind of state machine', async () => {
  const [members, alone] = [new Members(), { voters: ['a'] }]
  const a = await members.openWith('a', first, alone)
  await a.commands.add(2)
  await a.close()
  const storage = memoryStorage()
  await recoverReplica({ from: members.storages.get('a') as typeof storage, to: storage })
  const refusal = { code: 'OTHER_MACHINE' }
  await expect(members.open('a', alone)).rejects.toMatchObject(refusal)
  await expect(members.open('a', { ...alone, storage })).rejects.toMatchObject(refusal)
  expect(await (await members.openWith('a', first, { storage })).commands.add(1)).toBe(3)

  const plain = await members.open('b', { voters: ['b'] })
  await plain.propose('kept')
  await plain.close()
  await expect(members.openWith('b', first)).rejects.toMatchObject(refusal)
  expect(await (await members.open('b')).query(null)).toEqual(['kept'])
})

test('a member with the other kind of state machine joins only after it is corrected', async () => {
  const members = new Members()
  const a = await members.openWith('a', first, { voters: ['a'] })
  await a.commands.add(2)
  const wrong = await members.open('b', { join: true })
  const added = a.addServer('b')
  await waitFor('a warning', () => members.hasWarned(/^b OTHER_MACHINE/), 60_000)
  expect(wrong.status().lastApplied).toBe(0)
  await wrong.close()
  const b = await members.openWith('b', first, { join: true })
  await added
  expect(await b.commands.add(1)).toBe(3)
})

const noise = new Random(1)
const numbers = Array.from({ length: 2000 }, () => noise.uint32())
const large = defineMachine({ version: 1, state: () => [...numbers], commands: {} })
const onDisk = defineDiskMachine({ version: 1, open: () => ({}) } as never)

test.each([
  [{ machine: {} }, /^machine must be the result of defineMachine/],
  [{ machine: onDisk }, /^machine has its state on disk/],
  [{ stateMachine: {} }, /^stateMachine must not be set together with machine/],
  [{ codecs: {} }, /^codecs must not be set together with machine/],
  [{ machine: undefined, stateMachine: first }, /pass it as machine/],
  [{ machine: large, messageBytesMax: 4096 }, /^messageBytesMax must be \d+ at least/],
])('wrong settings are refused before the storage is used: %#', async (settings, message) => {
  const storage = memoryStorage()
  const opened = new Members().openWith('a', first, { ...settings, storage } as never)
  await expect(opened).rejects.toThrow(message)
  expect(await storage.get('state')).toBeFalsy()
})
