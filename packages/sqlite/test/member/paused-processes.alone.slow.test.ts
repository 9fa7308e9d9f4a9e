/**
 * A CPU limit or a busy host pauses a process. Its statements must not look slow for that.
 *
 * This test runs alone, because other tests would lengthen the pauses. A pause that outlasts a
 * pass (`passFreshMs`) can make a transaction repeat its trial.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { newFolder } from '../copy.ts'
import type { Counts } from './counting-member.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const loader = new URL('../../../../test/harness/typescript.mjs', import.meta.url).href
const command = [
  process.execPath,
  '--import',
  loader,
  join(import.meta.dirname, 'counting-member.ts'),
]

async function startMembers(): Promise<Program[]> {
  const folder = newFolder()
  const ids = ['a', 'b', 'c']
  const servers = (await freePorts(3)).map((port, at) => `${ids[at]}=127.0.0.1:${port}`).join()
  const raft = { electionTimeoutMinMs: 1500, electionTimeoutMaxMs: 3000 }
  return ids.map((id) => {
    const place = { id, servers, dataDir: join(folder, id), bootstrap: true }
    const member = new Program([...command, JSON.stringify({ ...place, raft, timeoutMs: 60_000 })])
    onTestFinished(async () => void (await member.kill()))
    return member
  })
}

async function ask(member: Program, line: 'load' | 'counts'): Promise<Counts> {
  member.stdout = ''
  member.type(line)
  return JSON.parse((await member.shows(/^\{.*\}$/m))[0])
}

/** Runs the load on one member after the other, and returns the sums of their counts. */
async function runLoads(members: readonly Program[]): Promise<Counts> {
  for (const member of members) await ask(member, 'load')
  const all = await Promise.all(members.map((member) => ask(member, 'counts')))
  const sum = (name: keyof Counts) => all.reduce((total, counts) => total + counts[name], 0)
  return { inHelpers: sum('inHelpers'), trials: sum('trials'), entries: sum('entries') }
}

async function keepPausing(members: readonly Program[], until: AbortSignal): Promise<void> {
  while (!until.aborted) {
    for (const member of members) member.signal('SIGSTOP')
    await sleep(60)
    for (const member of members) member.signal('SIGCONT')
    await sleep(40)
  }
}

test('pauses send no statement to a helper, and add no entries or trials', async () => {
  const members = await startMembers()
  await Promise.all(members.map((member) => ask(member, 'counts')))
  await runLoads(members)
  const calm = await runLoads(members)
  const done = new AbortController()
  const [paused] = await Promise.all([
    runLoads(members).finally(() => done.abort()),
    keepPausing(members, done.signal),
  ])
  expect([calm.inHelpers, paused.inHelpers]).toEqual([0, 0])
  expect(paused.entries).toBeLessThan(1.05 * calm.entries)
  // The periodic checksum can interrupt a trial.
  expect(paused.trials).toBeLessThan(1.05 * calm.trials)
}, 240_000)
