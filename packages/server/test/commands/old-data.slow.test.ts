/** Fencing tokens rise across all clusters that are made from the same old data. */
import { join } from 'node:path'
import { defineDiskMachine, defineMachine, type MemberStore, openServer, openStore } from 'kontiki'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { bytesOf, Notebook, textOf } from '../../../../test/harness/notebook.ts'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'

let workplace: Workplace
beforeEach(() => {
  workplace = new Workplace()
  // `afterEach` would run before the members are closed, and they would miss their directories.
  onTestFinished(() => workplace.remove())
})

type Servers = Readonly<Record<string, string>>

interface Member {
  /** Returns a new fencing token, and the number of all tokens in the state. */
  take(): Promise<[token: number, count: number]>
  close(): Promise<void>
}

function settingsOf(id: string, servers: Servers, folder: string) {
  const dataDir = join(workplace.folder, `${folder}-${id}`)
  return { id, servers, dataDir, bootstrap: true, timeoutMs: 60_000 }
}

async function store(id: string, servers: Servers, folder: string): Promise<Member & MemberStore> {
  const member = await openStore(settingsOf(id, servers, folder))
  const take = (): Promise<[number, number]> => {
    return member.lock('ledger', async ({ fencingToken }) => {
      const count = Number((await member.get('count'))?.value ?? 0) + 1
      await member.put('count', count)
      return [fencingToken, count]
    })
  }
  return Object.assign(member, { take })
}

const tokens = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: {
    take: (state, _: null, { index }): [number, number] => [index, ++state.count],
  },
  queries: {},
})

async function own(id: string, servers: Servers, folder: string): Promise<Member> {
  const server = await openServer({ ...settingsOf(id, servers, folder), machine: tokens })
  return { take: () => server.commands.take(null), close: () => server.close() }
}

/** The token is the store's, and the count that of an additional state machine. */
async function both(id: string, servers: Servers, folder: string): Promise<Member> {
  const member = await openStore({ ...settingsOf(id, servers, folder), machines: { tokens } })
  const take = (): Promise<[number, number]> => {
    return member.lock('ledger', async ({ fencingToken }) => {
      return [fencingToken, (await member.machines.tokens.commands.take(null))[1]]
    })
  }
  return { take, close: () => member.close() }
}

async function cluster<One extends Member>(
  open: (id: string, servers: Servers, folder: string) => Promise<One>,
  servers: Servers,
  folder: string,
) {
  const members = await Promise.all(Object.keys(servers).map((id) => open(id, servers, folder)))
  const close = async () => void (await Promise.all(members.map((one) => one.close())))
  onTestFinished(close)
  return { members, first: members[0] as One, close }
}

async function addresses(): Promise<{ a: string; b: string }> {
  const [a, b] = await freePorts(2)
  return { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}` }
}

async function run(...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await workplace.run(args)
  expect([status, stderr]).toEqual([0, ''])
  return stdout
}

async function recover(folder: string, address: string, ...flags: string[]): Promise<void> {
  const confirm = /--confirm (\S+)/.exec(await run('recover', 'old-a'))?.[1] ?? ''
  const place = ['--into', `${folder}-a`, '--address', address]
  await run('recover', 'old-a', ...place, '--confirm', confirm, ...flags)
}

test.each([
  ['the store', store],
  ['another machine', own],
  ['the store with a machine', both],
])('%s is restored twice, and recovered twice', async (_, open) => {
  const servers = await addresses()
  const old = await cluster<Member>(open, servers, 'old')
  let [highest] = await old.first.take()
  await run('backup', 'backup', '--servers', servers.a)
  await old.close()
  const use = async (list: Servers, folder: string, countBefore: number): Promise<void> => {
    const { members, close } = await cluster<Member>(open, list, folder)
    for (const [at, member] of members.entries()) {
      const [token, count] = await member.take()
      expect(token).toBeGreaterThan(highest)
      expect(count).toBe(countBefore + at + 1)
      highest = token
    }
    await close()
  }
  for (const folder of ['restored', 'restored-again']) {
    for (const id of ['a', 'b']) {
      await run('restore', 'backup', '--id', id, '--data-dir', `${folder}-${id}`)
    }
    await use(servers, folder, 1)
  }
  await use(servers, 'restored-again', 3)
  for (const folder of ['recovered', 'recovered-again']) {
    await recover(folder, servers.a)
    await use({ a: servers.a }, folder, 1)
  }
  const before = highest
  await use({ a: servers.a }, 'recovered-again', 2)
  expect(highest - before, 'a restart skips nothing').toBeLessThan(20)

  await recover('exact', servers.a, '--bump-revision', '0')
  const exact = await cluster<Member>(open, { a: servers.a }, 'exact')
  expect((await exact.first.take())[0]).toBeLessThan(40)
})

test('after a recovery, a held lock stays held, and a watch of the old cluster fails', async () => {
  const servers = await addresses()
  const old = await cluster(store, servers, 'old')
  const { fencingToken } = await old.first.election('job').campaign({ candidate: 'Ada', ttl: '1h' })
  // Without a majority, the lease cannot be revoked at the end.
  await old.members[1]?.server.close()
  await old.first.server.close()
  await recover('new', servers.a)
  const { first } = await cluster(store, { a: servers.a }, 'new')
  expect(await first.election('job').leader()).toEqual({ candidate: 'Ada', fencingToken })
  const resumed = first.watch('count', { fromRevision: fencingToken + 100 })
  await expect(resumed.next()).rejects.toMatchObject({ code: 'compacted' })
})

test('an on-disk state machine is restored, and recovered with its files', async () => {
  const onDisk = async (id: string, servers: Servers, folder: string): Promise<Member> => {
    const machine = defineDiskMachine({ version: 1, open: (path) => new Notebook(path) })
    const server = await openServer({ ...settingsOf(id, servers, folder), machine })
    const take = async (): Promise<[number, number]> => {
      return [0, Number(textOf(await server.propose(bytesOf('note'))))]
    }
    return { take, close: () => server.close() }
  }
  const servers = await addresses()
  const old = await cluster(onDisk, servers, 'old')
  await old.first.take()
  await run('backup', 'backup', '--servers', servers.a)
  await old.first.take()
  await old.close()
  for (const id of ['a', 'b']) await run('restore', 'backup', '--id', id, '--data-dir', `new-${id}`)
  const restored = await cluster(onDisk, servers, 'new')
  expect(await restored.first.take()).toEqual([0, 2])
  await restored.close()
  await recover('recovered', servers.a)
  const recovered = await cluster(onDisk, { a: servers.a }, 'recovered')
  expect(await recovered.first.take()).toEqual([0, 3])
})
