/** A start that fails after its member has begun to run leaves no port and no lock behind. */
import { defineDiskMachine, defineMachine, openServer, openStore } from 'kontiki'
import { lockDirectory } from 'kontiki/internal/cluster/disk/index.js'
import { beforeAll, expect, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase, openDatabase } from '../../src/index.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

type Place = { id: string; servers: string; dataDir: string; bootstrap: true }
type Start = (place: Place) => Promise<unknown>

function fail(): never {
  throw new Error('planned failure')
}

const telemetry = { meter: new Proxy({}, { get: () => fail }) as never }
const machine = defineMachine({ version: 1, state: () => ({}), commands: {} })
const disk = defineDiskMachine({
  version: 1,
  open: (path) => new DatabaseFile(path, {}),
  calls: fail,
})

const changeMigration: Start = async (place) => {
  for (const sql of ['CREATE TABLE t (a)', 'CREATE TABLE t (b)']) {
    const machines = { db: defineDatabase({ migrations: [sql] }) }
    await using store = await openStore({ ...place, machines })
    await store.machines.db.ready()
  }
}

test.each<[string, Start]>([
  ['a changed migration', changeMigration],
  ['the calls of a state machine', (place) => openStore({ ...place, machines: { disk } })],
  ["a store's meter", (place) => openStore({ ...place, telemetry })],
  ["a server's meter", (place) => openServer({ ...place, machine, telemetry })],
  ["a database's meter", (place) => openDatabase({ ...place, telemetry })],
])('after an error in %s, the port and the directory are free', async (_, start) => {
  const servers = `a=127.0.0.1:${await freePorts(1)}`
  const place: Place = { id: 'a', servers, dataDir: newFolder(), bootstrap: true }
  await expect(start(place)).rejects.toThrow(/planned failure|migration 1 is not/)
  await using _next = await openServer({ id: 'a', servers, storage: 'memory', machine })
  const lock = await lockDirectory(place.dataDir)
  lock.release()
})
