/** A migration that throws on real servers. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { finish } from '../../src/base/steps.ts'
import { defineMachine, openServer, openStore } from '../../src/index.ts'

type State = { texts: string[]; migrations: number }

function program(version: number, isWrong = false) {
  const migration = (state: State): void => {
    state.migrations += 1
    if (isWrong) throw new Error('a mistake')
  }
  return defineMachine({
    version,
    state: (): State => ({ texts: [], migrations: 0 }),
    migrate: version === 1 ? {} : { 2: migration },
    commands: { add: ({ texts }, length: number) => texts.push('x'.repeat(length)) },
    queries: {
      all: ({ texts, migrations }, _: undefined, { version }) => [
        version,
        texts.length,
        migrations,
      ],
    },
  })
}

function settings() {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-migration-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  return { dataDir, timeoutMs: 60_000 }
}

test('keeps its version inactive, while the store and other machines continue', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const place = settings()
  let store = await openStore({ ...place, machines: { a: program(1), b: program(1) } })
  onTestFinished(() => store.close())
  await store.machines.a.commands.add(1)
  await store.close()
  store = await openStore({ ...place, machines: { a: program(2, true), b: program(2) } })
  await waitFor('version 2 of b', async () => (await store.machines.b.queries.all())[0] === 2)
  await store.machines.a.commands.add(1)
  expect(await store.machines.a.queries.all()).toEqual([1, 2, 0])
  expect(warn).toHaveBeenCalledWith(
    expect.stringContaining('version 2 is not activated: migrate[2] threw: a mistake'),
    expect.objectContaining({ code: 'KONTIKI_MIGRATION_FAILED' }),
  )
  await store.close()
  store = await openStore({ ...place, machines: { a: program(2), b: program(2) } })
  await waitFor('version 2 of a', async () => (await store.machines.a.queries.all())[0] === 2)
  expect(await store.machines.a.queries.all()).toEqual([2, 2, 1])
})

test('of a large state fails the start, and the old program can return', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const place = settings()
  let server = await openServer({ ...place, machine: program(1) })
  onTestFinished(() => server.close())
  await server.commands.add(5 * 1024 * 1024)
  await server.close()
  server = await openServer({ ...place, machine: program(2, true) })
  await expect(server.ready()).rejects.toMatchObject({ code: 'MIGRATION_FAILED' })
  await server.commands.add(1)
  await server.close()
  server = await openServer({ ...place, machine: program(1) })
  expect(await server.queries.all()).toEqual([1, 2, 0])
  await server.close()
  server = await openServer({ ...place, machine: program(2) })
  await server.ready()
  expect(await server.queries.all()).toEqual([2, 2, 1])
})

test.each<[string, () => unknown, string]>([
  ['a fixed date', () => [new Date(5), new Date(5).constructor === Date], 'null'],
  ['the second', () => Math.floor(Date.now() / 1000), 'two results'],
  ['the year', () => new Date().getFullYear(), 'two results'],
  ['values that differ only once', Array.prototype.pop.bind([1]), 'two results'],
  ['an instance of a class', () => new URL('a:b'), 'instance of URL'],
])('each trial judges a migration that stores %s', (_, value, verdict) => {
  const migrate = { 2: () => ({ value: value() }) }
  const { features } = defineMachine({
    version: 2,
    state: () => ({}),
    migrate,
    commands: {},
  }).create()
  features?.activate({ version: 1, names: [] })
  const [trial] = features?.hooks?.trials(features.known) ?? []
  const problems = [1, 2].map(() => String(trial && finish(trial.run())))
  expect(problems).toEqual(Array(2).fill(expect.stringContaining(verdict)))
})

test('migrations need versions that can be reached', () => {
  const valid = { version: 2, state: () => 0, commands: {} }
  const wrong = (migrate: unknown) => () => defineMachine({ ...valid, migrate: migrate as never })
  expect(wrong(() => {})).toThrow('migrate must have a function for each version')
  expect(wrong({ 3() {} })).toThrow("migrate has the key '3', but the version is 2")
  expect(wrong({ 1() {} })).toThrow("migrate has the key '1'")
  expect(wrong({ async 2() {} })).toThrow('migrate.2 must not be async')
})
