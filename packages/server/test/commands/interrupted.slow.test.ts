/** `backup`, `restore` and `recover` are killed after each file operation, and are repeated. */
import { hash } from 'node:crypto'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { defineDatabase } from '@kontiki/sqlite'
import { defineMachine, openAdmin, openStore } from 'kontiki'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Workplace } from '../../../../test/harness/running.ts'
import { sampleOfSteps, wantsAllCases } from '../../../../test/harness/sample.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Program } from '../../../testing/src/process/index.ts'

const preload = new URL('../../../../test/harness/kill-after.mjs', import.meta.url)
const etcdProgram = fileURLToPath(new URL('../../../../bin/etcd.js', import.meta.url))
const refusal = /new is incomplete, because kontiki restore or recover has not finished; repeat/
const timeoutMs = 600_000

let place: Workplace
let addresses: Record<'a' | 'b' | 'c', string>
let recover: string[]
const restore = ['restore', 'backup', '--id', 'a', '--data-dir', 'new']

const path = (name: string): string => join(place.folder, name)
const remove = (name: string): void => rmSync(path(name), { recursive: true, force: true })

/** `recover` also copies the replay records of such a state machine. */
const counter = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
})

function open(name: string, id = 'a', servers: Record<string, string> = { a: addresses.a }) {
  const machines = { db: defineDatabase({ migrations: ['CREATE TABLE notes (note)'] }), counter }
  const settings = { id, servers, machines, bootstrap: true, timeoutMs: 60_000 }
  return openStore({ ...settings, dataDir: path(name), segmentBytes: 64 * 1024 })
}

async function run(args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await place.run(args)
  expect(status, stderr).toBe(0)
  return stdout
}

/** Returns false if the command has fewer file operations, and so has completed. */
async function isKilled(args: readonly string[], after: number): Promise<boolean> {
  const env = { NODE_OPTIONS: `--import ${preload}`, KILL_AFTER: String(after) }
  const { status, stderr } = await place.run(args, '', env)
  expect(status, stderr).not.toBe(1)
  return status !== 0
}

async function expectAllData(name: string): Promise<void> {
  const store = await open(name)
  const reads = [store.get('color'), store.machines.db.all('SELECT note FROM notes')]
  const [color, rows] = await Promise.all(reads).finally(() => store.close())
  expect(color).toMatchObject({ value: 'green' })
  expect(rows).toEqual([{ note: 'in the snapshot' }, { note: 'in the log' }])
}

beforeAll(async () => {
  await provideDriver()
  place = new Workplace()
  const [a = '', b = '', c = ''] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  addresses = { a, b, c }
  const stores = await Promise.all([open('a', 'a', { a, b }), open('b', 'b', { a, b })])
  const { db } = stores[0].machines
  await stores[0].put('color', 'green')
  await db.run("INSERT INTO notes VALUES ('in the snapshot')")
  await db.all('SELECT * FROM notes')
  const admin = openAdmin({ servers: [a, b] })
  await admin.takeSnapshot(a).finally(() => admin.close())
  await stores[0].machines.counter.commands.add()
  await db.run("INSERT INTO notes VALUES ('in the log')")
  await db.all('SELECT * FROM notes')
  await run(['backup', 'backup', '--servers', `${a},${b}`])
  await Promise.all(stores.map((store) => store.close()))
  const confirmation = /--confirm (\S+)\n$/.exec(await run(['recover', 'a']))?.[1] ?? ''
  recover = ['recover', 'a', '--into', 'new', '--address', a, '--confirm', confirmation]
}, 900_000)

afterAll(() => place.remove())

test.for(['restore', 'recover'])('%s', { timeout: timeoutMs }, async (command) => {
  const args = command === 'restore' ? restore : recover
  // `recover` writes into the root of a volume, which cannot be renamed or removed.
  const isVolume = command === 'recover'
  const reset = (): void => {
    remove('new')
    if (isVolume) mkdirSync(path('new/lost+found'), { recursive: true })
  }
  const outcomes = { untouched: 0, refused: 0, complete: 0 }
  const isChosen = sampleOfSteps(`interruptions of ${command}`)
  for (let after = 1; ; after++) {
    if (!isChosen(after)) continue
    reset()
    if (!(await isKilled(args, after))) break
    const names = existsSync(path('new')) ? readdirSync(path('new')) : []
    if (names.every((name) => name === 'lost+found')) {
      outcomes.untouched += 1
      continue
    }
    if (names.includes('incomplete')) {
      outcomes.refused += 1
      // The refused start has its own copy, so that the repetition finds the killed command's lock.
      const filter = (from: string): boolean => !from.includes('lock.')
      cpSync(path('new'), path('copy/new'), { recursive: true, filter })
      await expect(open('copy/new')).rejects.toThrow(refusal)
      remove('copy')
      await run(args)
    } else {
      outcomes.complete += 1
      const { stderr } = await place.run(args)
      expect(stderr).toContain('is not empty: an earlier restore or recovery has completed it')
    }
    await expectAllData('new')
    expect(existsSync(path('new/lost+found'))).toBe(isVolume)
  }
  await expectAllData('new')
  expect(outcomes.refused).toBeGreaterThan(wantsAllCases ? 10 : 1)
  // A sample can miss the few operations that follow the completion.
  if (wantsAllCases) expect(outcomes.complete).toBeGreaterThan(0)
})

test('backup', { timeout: timeoutMs }, async () => {
  remove('new')
  await run(restore)
  const args = ['backup', 'saved/backup', '--servers', addresses.a]
  mkdirSync(path('saved'))
  let count = 0
  // Most interruptions leave the former backup, whose content is restored only once.
  const backups = new Map<string, Buffer>()
  const keepBackup = (): void => {
    const content = readFileSync(path('saved/backup'))
    backups.set(hash('sha256', content), content)
  }
  const store = await open('new')
  try {
    await run(args)
    // The file is the former backup or the new one, but never a part.
    while (await isKilled(args, count + 1)) {
      count += 1
      keepBackup()
      await run(args)
      expect(readdirSync(path('saved'))).toEqual(['backup'])
      keepBackup()
    }
  } finally {
    await store.close()
  }
  expect(count).toBeGreaterThan(3)
  for (const content of backups.values()) {
    remove('new')
    writeFileSync(path('kept'), content)
    await run(['restore', 'kept', ...restore.slice(2)])
    await expectAllData('new')
  }
})

/** Leaves the directory `new` as a restore does that is killed while it writes the log. */
async function interruptRestore(): Promise<void> {
  remove('new')
  expect(await isKilled(restore, 12)).toBe(true)
}

test('no program takes an incomplete directory for a new one', async () => {
  await interruptRestore()
  const { a, b, c } = addresses
  const dataDir = path('new')
  await expect(openStore({ dataDir })).rejects.toThrow(refusal)
  const discovery = { discover: [a, b, c], listen: a, secret: '5b0e7d91c3a8f4265d17e9b08c4fa362' }
  await expect(openStore({ dataDir, ...discovery })).rejects.toThrow(refusal)
  const urls = ['--listen-peer-urls', `http://${a}`, '--listen-client-urls', `http://${b}`]
  const etcdFlags = ['--data-dir', dataDir, ...urls, '--advertise-client-urls', `http://${b}`]
  for (const ended of [
    await place.run([
      'serve',
      '--id',
      'a',
      '--servers',
      `a=${a}`,
      '--bootstrap',
      '--data-dir',
      'new',
    ]),
    await new Program([process.execPath, etcdProgram, ...etcdFlags]).ended,
    await place.run(['inspect', 'new']),
    await place.run(['recover', 'new']),
  ]) {
    expect(ended.stdout + ended.stderr).toMatch(refusal)
    expect(ended.status).toBe(1)
  }
  await run(restore)
  await expectAllData('new')
})

test('a repeated command deletes neither foreign files nor the data of a server', async () => {
  await interruptRestore()
  writeFileSync(path('new/thesis.txt'), 'mine')
  expect((await place.run(restore)).stderr).toMatch(/new is not empty\n$/)
  remove('new/thesis.txt')
  await run(restore)
  await expectAllData('new')
  // A release that does not know the marker has run in the directory.
  writeFileSync(path('new/incomplete'), '')
  expect((await place.run(restore)).stderr).toMatch(/new is not empty\n$/)
  await expectAllData('new')
})
