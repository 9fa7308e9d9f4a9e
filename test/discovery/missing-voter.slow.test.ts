/** Each way to open a member passes `missingVoterMs` on. Simulated tests cover the rules. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { defineDatabase, openDatabase } from '@kontiki/sqlite'
import { defineMachine, openServer, openStore, type ReadySettings } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { Instances } from '../harness/instances.ts'
import { type Program, Workplace } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'

beforeAll(provideDriver, 900_000)

// A thread can run only the built files.
const library = new URL('../../packages/kontiki/dist/index.js', import.meta.url)
const built: typeof import('kontiki') = await import(library.href)

interface Member {
  ready(settings?: ReadySettings): Promise<void>
  close(): Promise<void>
}

type Open = (place: { dataDir: string; listen: string; discover: string[] }) => Promise<Member>

/** Starts three members, stops them, and starts two of them again. */
async function restartMajority(open: Open, reopen: Open = open): Promise<Member[]> {
  const instances = new Instances()
  const discover = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const places = discover.map((listen, n) => ({
    dataDir: instances.path(`${n}`),
    listen,
    discover,
  }))
  const all = await Promise.all(places.map((place) => closeLater(open(place))))
  await Promise.all(all.map((member) => member.ready()))
  await Promise.all(all.map((member) => member.close()))
  return Promise.all(places.slice(1).map((place) => closeLater(reopen(place))))
}

function closeLater(opening: Promise<Member>): Promise<Member> {
  onTestFinished(async () => (await opening).close())
  return opening
}

async function expectReady(members: readonly Member[]): Promise<void> {
  const warn = vi.spyOn(process, 'emitWarning')
  onTestFinished(() => warn.mockRestore())
  await Promise.all(members.map((member) => member.ready({ missingVoterMs: 100 })))
  expect(warn.mock.calls.join()).not.toContain('missingVoterMs')
  const [first] = members
  const unlimited = first?.ready({ missingVoterMs: Infinity, timeoutMs: 500 })
  await expect(unlimited).rejects.toMatchObject({ code: 'TIMEOUT' })
  await expect(first?.ready({ missingVoterMs: -1 })).rejects.toThrow('missingVoterMs must be')
}

const machine = defineMachine({
  version: 1,
  state: () => ({}),
  commands: { nothing: () => null },
  queries: {},
})

test.each<[string, Open]>([
  ['a store', (place) => openStore(place)],
  ['a store in a thread', (place) => built.openStore({ ...place, thread: true })],
  ['a worker', (place) => closeLater(openStore(place)).then(() => openStore(place))],
])('%s is ready with a majority', async (_, reopen) => {
  await expectReady(await restartMajority((place) => openStore(place), reopen))
})

test('a server is ready with a majority', async () => {
  await expectReady(await restartMajority((place) => openServer({ ...place, machine })))
})

const created = 'CREATE TABLE t (x)'

function storeWith(...migrations: string[]): Open {
  return (place) => openStore({ ...place, machines: { db: defineDatabase({ migrations }) } })
}

test('a database is ready with a majority', async () => {
  await expectReady(
    await restartMajority((place) => openDatabase({ ...place, migrations: [created] })),
  )
})

test('a majority is ready with a new migration', async () => {
  await expectReady(
    await restartMajority(storeWith(created), storeWith(created, 'CREATE TABLE u (x)')),
  )
})

test('a migration that fails still rejects', async () => {
  const [store] = await restartMajority(storeWith(created), storeWith(created, 'DROP TABLE u'))
  await expect(store?.ready({ missingVoterMs: 0 })).rejects.toThrow('no such table')
})

test('with --missing-voter, a restarted majority passes /readyz', async () => {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`)
  writeFileSync(join(workplace.folder, 'kontiki.yaml'), 'missing-voter: 1s\n')
  const settings = [['--missing-voter=1s'], ['--config=kontiki.yaml'], []]
  const start = async (flags: string[], n: number): Promise<Program> => {
    const ports = [`--listen=${addresses[n]}`, `--metrics-listen=${addresses[n + 3]}`]
    const discover = `--discover=${addresses.slice(0, 3).join()}`
    const pod = workplace.start(['serve', `--data-dir=data-${n}`, discover, ...ports, ...flags])
    await pod.says(/ready: it is safe/)
    await waitFor('/readyz', async () => (await fetch(`http://${addresses[n + 3]}/readyz`)).ok)
    return pod
  }
  for (const pod of await Promise.all(settings.map(start))) await pod.kill()
  for (const pod of await Promise.all(settings.slice(0, 2).map(start))) {
    await pod.says(/stops waiting for a missing voter after 1 s/)
  }
})
