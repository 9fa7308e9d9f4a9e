/** A data directory, and a cluster, belong to one kind of state machine. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { unpackCluster } from '../../../../test/releases/recordings.ts'
import {
  bytesCodecs,
  defineMachine,
  openAdmin,
  openServer,
  openStore,
  type StoreSettings,
} from '../../src/index.ts'

const quick = { electionTimeoutMinMs: 30, electionTimeoutMaxMs: 60, heartbeatIntervalMs: 10 }

async function place(id = 'a') {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-machine-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const servers = { [id]: `127.0.0.1:${(await freePorts(1))[0]}` }
  return { id, servers, dataDir, bootstrap: true, segmentBytes: 8192, timeoutMs: 60_000 }
}

type Place = Awaited<ReturnType<typeof place>> & { readonly join?: boolean; readonly raft?: object }

function counting(command: string, more = {}) {
  return defineMachine({
    version: 1,
    state: () => ({ count: 0 }),
    commands: { [command]: (state: { count: number }) => ++state.count, ...more },
    queries: { count: (state) => state.count },
  })
}

async function openDefined(settings: Place, command: string, more = {}) {
  const server = await openServer({ ...settings, machine: counting(command, more) })
  return {
    server,
    count: () => (server.commands as Record<string, () => Promise<number>>)[command]?.(),
  }
}

/** Each program counts, and returns the new count. */
const programs = {
  async store(settings: Place) {
    const store = await openStore(settings)
    const count = () => store.put('key', 0).then(async () => (await store.get('key'))?.version)
    return { server: store.server, count }
  },
  defined: (settings: Place) => openDefined(settings, 'add'),
  otherDefined: (settings: Place) => openDefined(settings, 'raise'),
  async own(settings: Place) {
    const server = await openServer({ ...settings, stateMachine: new Counter() })
    return { server, count: () => server.propose({ add: 1 }) }
  },
}

async function countOnce(open: (typeof programs)[keyof typeof programs], settings: Place) {
  const { server, count } = await open({ ...settings, raft: quick })
  return Promise.resolve(count()).finally(() => server.close())
}

function filesIn(folder: string) {
  return readdirSync(folder).map((name) => [name, readFileSync(join(folder, name), 'latin1')])
}

describe.each(Object.entries(programs))('the directory of the program %s', (name, open) => {
  test('is refused by the others, with or without a snapshot and a record', async () => {
    const settings = await place()
    const expectRefusals = async (): Promise<void> => {
      const before = filesIn(settings.dataDir)
      for (const [otherName, other] of Object.entries(programs)) {
        if (otherName === name) continue
        await expect(other(settings), otherName).rejects.toMatchObject({
          code: 'OTHER_MACHINE',
          message: expect.stringContaining(`${settings.dataDir} has the data of`),
        })
      }
      expect(filesIn(settings.dataDir)).toEqual(before)
    }
    for (const expected of [1, 2]) {
      const { server, count } = await open({ ...settings, raft: quick })
      expect(await count()).toBe(expected)
      const admin = openAdmin({ servers: settings.servers })
      if (expected === 2) await admin.takeSnapshot(server.address)
      await admin.close()
      await server.close()
      await expectRefusals()
      // As in a directory of a release, or one that was restored or recovered.
      rmSync(join(settings.dataDir, 'machine'))
      await expectRefusals()
    }
    expect(await countOnce(open, settings)).toBe(3)
  })
})

test('a new version of a machine opens the directory, also as a stateMachine', async () => {
  const settings = await place()
  await countOnce(programs.defined, settings)
  const stateMachine = counting('add').create()
  const server = await openServer({ ...settings, raft: quick, stateMachine })
  expect(await server.propose(['add'])).toEqual({ value: 2 })
  await server.close()
  const newer = (given: Place) => openDefined(given, 'add', { reset: () => 0 })
  expect(await countOnce(newer, settings)).toBe(3)
})

test('the record can be changed for a machine that reads the data of another kind', async () => {
  const settings = await place()
  await countOnce(programs.defined, settings)
  let count = 0
  const stateMachine = {
    apply: () => ++count,
    query: () => count,
    snapshot: () => [],
    restore() {},
  }
  const record = join(settings.dataDir, 'machine')
  const open = () => openServer({ ...settings, raft: quick, stateMachine })
  await expect(open()).rejects.toThrow(`write the word stateMachine into ${record}`)
  writeFileSync(record, 'statemachine')
  const withoutRepair = openServer({ ...settings, stateMachine, rebuild: false })
  await expect(withoutRepair).rejects.toThrow(`${record} names no known kind of state machine`)
  // By default, the damaged record is restored from its copy.
  await expect(open()).rejects.toThrow(`write the word stateMachine into ${record}`)
  writeFileSync(record, 'stateMachine')
  // This machine gives the old command another result.
  const snapshots = { acceptChangedReplay: true }
  const server = await openServer({ ...settings, raft: quick, stateMachine, snapshots })
  onTestFinished(() => server.close())
  expect(await server.query(null)).toBeGreaterThan(0)
})

describe('a directory with key-value commands and no record', () => {
  async function written() {
    const [place] = await unpackCluster('0.10.0: a key-value put and a refused one')
    const record = join(place.dataDir, 'machine')
    expect(readFileSync(record, 'utf8')).toBe('keyValueMachine\n')
    for (const file of [record, `${record}.copy`]) rmSync(file)
    return { settings: { ...place, raft: quick }, record }
  }

  async function valueInStore(settings: StoreSettings) {
    await using store = await openStore(settings)
    return (await store.get('a'))?.value
  }

  test('is migrated although half of them were rejected', async () => {
    expect(await valueInStore((await written()).settings)).toBe(1)
  })

  test("opens with a program's own machine, and then needs a word to be migrated", async () => {
    const { settings, record } = await written()
    const [apply, query] = [vi.fn(() => Uint8Array.of(0)), vi.fn(() => Uint8Array.of(0))]
    const stateMachine = { apply, query, snapshot: () => [], restore() {} }
    const server = await openServer({ ...settings, stateMachine, codecs: bytesCodecs })
    // This machine gives other results, which the server may notice before it closes.
    server.on('error', (error) => expect(error).toMatchObject({ code: 'REPLAY_CHANGED' }))
    await waitFor('both commands', () => apply.mock.calls.length === 2)
    await server.close()
    expect(query).not.toHaveBeenCalled()
    await expect(openStore(settings)).rejects.toThrow(`the word keyValueMachine into ${record}`)
    writeFileSync(record, 'keyValueMachine')
    expect(await valueInStore(settings)).toBe(1)
  })
})

test('a server that joins a cluster with another machine stops', async () => {
  const [a, b] = [await place('a'), await place('b')]
  const { server, count } = await programs.store(a)
  const { server: joining } = await programs.own({ ...b, bootstrap: false, join: true })
  const admin = openAdmin({ servers: a.servers })
  onTestFinished(
    async () => void (await Promise.all([admin, server, joining].map((one) => one.close()))),
  )
  const failure = new Promise((resolve) => joining.on('error', resolve))
  await count()
  admin.addServer('b', joining.address).catch(() => {})
  expect(await failure).toMatchObject({
    code: 'OTHER_MACHINE',
    message: expect.stringMatching(/b runs a StateMachine .*, but a runs the store/),
  })
})

test('initial members with different machines are reported', async () => {
  const [a, b] = [await place('a'), await place('b')]
  const servers = { ...a.servers, ...b.servers }
  const warnings: string[] = []
  for (const [open, settings] of [
    [programs.defined, a],
    [programs.otherDefined, b],
  ] as const) {
    const { server } = await open({ ...settings, servers })
    onTestFinished(() => server.close())
    server.on('error', () => {})
    server.on('warning', ({ code, text }) => warnings.push(`${code}: ${text}`))
  }
  await waitFor('a warning', () => warnings.some((line) => /^OTHER_MACHINE.*commands/.test(line)))
})

test('no setting is ignored in silence', async () => {
  const settings = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const [stateMachine, machine] = [new Counter(), counting('add')]
  for (const open of [
    (wrong: object) => openStore({ ...settings, ...wrong }),
    (wrong: object) => openServer({ ...settings, machine, ...wrong }),
    (wrong: object) => openServer({ ...settings, stateMachine, ...wrong }),
  ]) {
    await expect(open({ typo: 1 })).rejects.toThrow('typo is no option')
    for (const group of ['raft', 'client', 'service', 'snapshots', 'connections']) {
      await expect(open({ [group]: { typo: 1 } }), group).rejects.toThrow('typo is no option')
    }
  }
  await expect(openStore({ ...settings, ...{ stateMachine } })).rejects.toThrow(
    'stateMachine cannot be used with the store',
  )
  await expect(openServer({ ...settings, machine, ...{ stateMachine } })).rejects.toThrow(
    'stateMachine cannot be used with machine',
  )
  const withGuests = Object.assign(new Counter(), { snapshotGuests: () => [] })
  await expect(openServer({ ...settings, stateMachine: withGuests })).rejects.toThrow(
    'has snapshotGuests',
  )
})
