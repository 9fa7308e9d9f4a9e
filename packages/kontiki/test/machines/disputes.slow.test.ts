/** Real members whose states all differ keep serving their keys, until an operator chooses one. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defineDatabase } from '@kontiki/sqlite'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineMachine, openAdmin, openStore } from '../../src/index.ts'

const counter = defineMachine({
  version: 1,
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
})

/** Both runs of the command agree, but each member stores another name. */
const notesOn = (id: string) =>
  defineMachine({
    version: 1,
    state: (): string[] => [],
    commands: {
      sign: (all) => void all.push(id),
      add: (all, text: string) => all.push(text),
    },
    queries: { all: (all) => all },
  })

test.each(['without', 'with'])('a store %s a database', async (has) => {
  if (has === 'with') await provideDriver()
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-dispute-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const ports = await freePorts(3)
  const servers = Object.fromEntries(ports.map((port, at) => ['abc'[at], `127.0.0.1:${port}`]))
  const errors: Error[] = []
  const open = async (id: string) => {
    const db = has === 'with' && { db: defineDatabase({ migrations: ['CREATE TABLE t (n)'] }) }
    const machines = { notes: notesOn(id), counter, ...(db as object) }
    const place = { id, servers, dataDir: join(folder, id), bootstrap: true, reserveBytes: 0 }
    const store = await openStore({ ...place, timeoutMs: 60_000, machines })
    onTestFinished(() => store.close())
    store.server.on('error', (error) => errors.push(error))
    await store.ready()
    return store
  }
  let [a, b, c] = await Promise.all([open('a'), open('b'), open('c')])
  await a.machines.notes.commands.add('first')
  const diverged = { code: 'DIVERGED', message: expect.stringContaining('state of notes') }
  await expect(a.machines.notes.commands.sign()).rejects.toMatchObject(diverged)
  await waitFor('all report it', () => [a, b, c].every((one) => !one.health().ok))
  await expect(b.machines.notes.queries.all()).rejects.toMatchObject(diverged)
  const refused = c.machines.notes.commands.add('never')
  await expect(refused).rejects.toMatchObject({ ...diverged, outcome: 'notApplied' })
  expect(a.health().reason).toContain('no majority of the members has the same state of notes')
  expect([await b.increment('visits'), await c.machines.counter.commands.add()]).toEqual([1, 1])

  const admin = await openAdmin({ servers: Object.values(servers) })
  onTestFinished(() => admin.close())
  const backup = join(folder, 'backup')
  await expect(admin.backup(backup)).rejects.toMatchObject(diverged)

  await a.close()
  a = await open('a')
  expect([a.health().ok, await a.increment('visits')]).toEqual([false, 2])

  await Promise.all([a.close(), c.close()])
  for (const id of 'ac') writeFileSync(join(folder, id, 'diverged'), 'pending\n')
  ;[a, c] = await Promise.all([open('a'), open('c')])
  await waitFor('all are healthy', () => [a, b, c].every((one) => one.health().ok))
  await c.machines.notes.commands.add('last')
  await admin.backup(backup)
  await b.close()
  expect(await a.machines.notes.queries.all()).toEqual(['first', 'b', 'last'])
  expect([await c.increment('visits'), errors]).toEqual([3, []])
})
