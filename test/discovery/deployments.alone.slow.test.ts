/**
 * Deployments of real processes that find each other through a name server. With `FULL=1`, all
 * instances are replaced ten times over, and seven instances start together fifty times.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectStore, openAdmin, type Store } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { type NameServer, startNameServer } from '../harness/name-server.ts'
import { Program, Workplace } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'

const [rounds, starts] = process.env.FULL === '1' ? [10, 50] : [1, 2]
const secret = '5b0e7d91c3a8f4265d17e9b08c4fa362'
const timeoutMs = 30_000

class Deployment {
  readonly workplace = new Workplace()
  readonly discover: string
  readonly all: Program[] = []
  /** The running instances and their ports, oldest first. */
  readonly running = new Map<Program, number>()
  readonly #names: NameServer

  constructor(names: NameServer) {
    this.#names = names
    this.discover = `dns://${names.address}/app.test`
    names.records.set('host.test', ['127.0.0.1'])
    onTestFinished(async () => {
      await this.stop('SIGKILL', ...this.running.keys())
      this.workplace.remove()
    })
  }

  /** Starts instances with new addresses and empty directories. */
  async start(count: number, changes: object = {}): Promise<Program[]> {
    const programs = (await freePorts(count)).map((port) => {
      const dataDir = join(this.workplace.folder, `${this.all.length}`)
      const own = { dataDir, listen: `127.0.0.1:${port}`, discover: this.discover, secret }
      const settings = { ...own, timeoutMs, replaceAfterMs: 3000, segmentBytes: 2 ** 18 }
      const path = join(import.meta.dirname, 'instance.mjs')
      const program = new Program([
        process.execPath,
        path,
        JSON.stringify({ ...settings, ...changes }),
      ])
      this.all.push(program)
      this.running.set(program, port)
      return program
    })
    this.#publish()
    return programs
  }

  /** Starts instances, and returns the ids of their clusters when all are ready. */
  async add(count: number, changes: object = {}): Promise<Set<string | undefined>> {
    const programs = await this.start(count, changes)
    const ready = programs.map((program) => program.shows(/^ready (\w+)\n/))
    const lines = await Promise.all(ready).catch((cause: unknown) => {
      throw new Error([...this.running.keys()].map(({ stderr }) => stderr).join('\n'), { cause })
    })
    return new Set(lines.map(([, clusterId]) => clusterId))
  }

  /** The name server still lists the instances until the next start. */
  async stop(signal: 'SIGTERM' | 'SIGKILL', ...programs: Program[]): Promise<void> {
    for (const program of programs) program.signal(signal)
    for (const program of programs) {
      const { status, stderr } = await program.end()
      this.running.delete(program)
      if (signal === 'SIGTERM') expect(status, stderr).toBe(0)
    }
  }

  /** Returns what the instances have printed after a word. */
  printed(word: string): string[] {
    const pattern = new RegExp(`(?<=^${word} ).*(?=\\n)`, 'gm')
    return this.all.flatMap(({ stdout }) => stdout.match(pattern) ?? [])
  }

  /** Waits until the members are the running instances, and returns the voters among them. */
  async voters(): Promise<Program[]> {
    await using admin = openAdmin({ discover: this.discover, secret })
    const members = await waitFor('the members to be the instances', async () => {
      const view = await admin.members()
      return view.isSettled && view.members.length === this.running.size && view.members
    })
    const addresses = members.filter(({ part }) => part === 'voter').map(({ address }) => address)
    const voters = [...this.running].filter(([, port]) => addresses.includes(`127.0.0.1:${port}`))
    return voters.map(([program]) => program)
  }

  #publish(): void {
    const records = [...this.running.values()].map((port) => `host.test:${port}`)
    this.#names.records.set('app.test', records)
  }
}

/** Runs changes while a client holds a lock and writes. Returns the writes that have failed. */
async function underLoad(deployment: Deployment, change: () => Promise<void>): Promise<string[]> {
  await using client = connectStore({ discover: deployment.discover, secret, timeoutMs })
  const written: string[] = []
  const failed: string[] = []
  let isOver = false
  const write = async (): Promise<void> => {
    for (let count = 0; !isOver; count++) {
      const key = `keys/client/${count}`
      await client.put(key, count).then(
        () => written.push(key),
        (error: Error) => failed.push(error.message),
      )
      await sleep(20)
    }
  }
  const hold = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    const holder = await keysOf(client, 'job')
    const writing = write()
    try {
      await change()
    } finally {
      isOver = true
      await writing
    }
    expect(signal.aborted).toBe(false)
    expect(await keysOf(client, 'job')).toEqual(holder)
    expect(holder.size).toBe(1)
  }
  await client.lock('job', hold, { ttl: '30s' })
  const ofInstances = deployment.printed('written')
  const stored = await keysOf(client, 'keys/')
  expect(Math.min(written.length, ofInstances.length)).toBeGreaterThan(0)
  expect([...written, ...ofInstances].filter((key) => !stored.has(key))).toEqual([])
  failed.push(...deployment.printed('failed'))
  return failed
}

async function keysOf(store: Store, prefix: string): Promise<Set<string>> {
  const keys = new Set<string>()
  for await (const { key } of store.entries({ prefix }, { internal: true })) keys.add(key)
  return keys
}

test.each(['SIGTERM', 'SIGKILL'] as const)(
  'all instances are replaced in turn by %s, and no acknowledged write is lost',
  async (signal) => {
    const deployment = new Deployment(await startNameServer())
    const cluster = await deployment.add(3)
    const failed = await underLoad(deployment, async () => {
      for (let count = 0; count < 3 * rounds; count++) {
        const [oldest] = deployment.running.keys()
        // Some platforms start the new instance first, and others stop the old one first.
        const stopsFirst = count % 2 === 0
        // One `ready` allows one stop, so the last one must have been made up for.
        if (stopsFirst) expect(await deployment.voters()).toHaveLength(3)
        if (stopsFirst) await deployment.stop(signal, oldest as Program)
        expect(await deployment.add(1)).toEqual(cluster)
        if (!stopsFirst) await deployment.stop(signal, oldest as Program)
      }
      expect(await deployment.voters()).toHaveLength(3)
    })
    if (signal === 'SIGTERM') expect(failed).toEqual([])
  },
  rounds * 180_000,
)

test('from three to seven instances, and back by stopping all voters at once', async () => {
  const deployment = new Deployment(await startNameServer())
  const cluster = await deployment.add(3)
  const failed = await underLoad(deployment, async () => {
    expect(await deployment.add(4, { thread: true })).toEqual(cluster)
    const voters = await deployment.voters()
    expect(voters).toEqual(deployment.all.slice(0, 3))
    await deployment.stop('SIGTERM', ...deployment.all.slice(0, 4))
    expect(await deployment.voters()).toEqual(deployment.all.slice(4))
  })
  expect(failed).toEqual([])
})

test(
  'seven instances that start at once form one cluster',
  async () => {
    const deployment = new Deployment(await startNameServer())
    for (let count = 0; count < starts; count++) {
      expect((await deployment.add(7)).size).toBe(1)
      expect(await deployment.voters()).toHaveLength(3)
      await deployment.stop('SIGKILL', ...deployment.running.keys())
    }
    const founders = deployment.all.filter(({ stderr }) => /^bootstraps cluster/m.test(stderr))
    expect(founders).toHaveLength(starts)
  },
  starts * 90_000,
)

test('instances with a wrong secret get nothing, and both sides log why', async () => {
  const deployment = new Deployment(await startNameServer())
  await deployment.add(3)
  const members = [...deployment.all]
  const outsiders = await deployment.start(3, { secret: secret.toUpperCase() })
  for (const program of [...members, ...outsiders]) await program.says(/^CERTIFICATE .*secret/)
  for (const program of outsiders) await program.says(/^WAITING .* has not answered/)
  expect(outsiders.map(({ stdout }) => stdout)).toEqual(['', '', ''])
  await deployment.stop('SIGTERM', ...outsiders)
  expect(await deployment.voters()).toEqual(members)
  expect(outsiders.filter(({ stderr }) => /^(bootstraps|joins) /m.test(stderr))).toEqual([])
})
