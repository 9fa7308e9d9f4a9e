/** Three processes that run a bank, whose program and runtime a test replaces. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished } from 'vitest'
import { crc32 } from '../../packages/kontiki/src/base/crc32.ts'
import { decodeRecords } from '../../packages/kontiki/src/consensus/replica/index.ts'
import { readReplayRecords } from '../../packages/kontiki/src/consensus/storage/index.ts'
import {
  connectStore,
  defineMachine,
  openAdmin,
  openClient,
} from '../../packages/kontiki/src/index.ts'
import { linkedProject } from '../documents/pages.ts'
import { Program } from '../harness/running.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'
import { unpackCluster } from '../releases/recordings.ts'

/** The state has a cycle if `CYCLE` is set. Node 20 and 24 round some of its powers differently. */
const machinesSource = `
  const { defineMachine } = await import(process.env.LIBRARY)
  const bank = defineMachine({
    version: 1,
    state: () => ({ total: 0, interest: [] }),
    commands: {
      add(state, amount) {
        state.total += amount - Number(process.env.FEE)
        state.interest = Array.from({ length: 100 }, (_, month) => 1.004 ** -(12 + month))
        if (!process.env.CYCLE) return
        state.user = { name: 'Ada' }
        state.team = state.user.team = { members: [state.user] }
      },
    },
    queries: { total: (state) => state.total },
  })
  export const machines = { bank }`

const mainSource = `
  import { machines } from './machines.mjs'
  const { openStore } = await import(process.env.LIBRARY)
  const thread = process.env.THREAD && { thread: new URL('machines.mjs', import.meta.url) }
  const store = await openStore({ ...JSON.parse(process.env.SETTINGS), machines, ...thread })
  store.server.on('warning', ({ code, text }) => console.log('warning', code, text))
  store.server.on('error', ({ code }) => console.log('stopped', code))
  process.once('SIGTERM', () => store.close().then(() => process.exit()))
  setInterval(() => store.health().ok && console.log('healthy'), 50)
  await store.ready().catch(() => store.close().then(() => process.exit(1)))
  console.log('ready')
  const printTotal = (total) => console.log('total', total, 'here')
  setInterval(() => {
    store.machines.bank.queries.total(null, { consistency: 'stale' }).then(printTotal, () => {})
  }, 100)`

/** A client needs only the names. */
const bank = defineMachine({
  version: 1,
  state: () => ({}),
  commands: { add: (_state, _amount: number) => {} },
})

export interface Deploy {
  readonly fee?: number
  /** The path of Node. */
  readonly node?: string
  /** The folder of the last release. */
  readonly release?: string
  readonly env?: NodeJS.ProcessEnv
}

/** A stopped bank of an earlier release, under Node 20, and the sum of its deposits. */
interface Recorded {
  readonly name: string
  readonly total: number
}

/** Writes the program, and the data directories of a recorded bank. Returns their folder. */
async function writeProject(recorded?: Recorded): Promise<string> {
  const cwd = linkedProject()
  writeFileSync(join(cwd, 'machines.mjs'), machinesSource)
  writeFileSync(join(cwd, 'main.mjs'), mainSource)
  for (const { id, dataDir } of recorded ? await unpackCluster(recorded.name) : []) {
    cpSync(dataDir, join(cwd, id), { recursive: true })
  }
  return cwd
}

export async function startBank(first: Deploy = {}, recorded?: Recorded) {
  const cwd = await writeProject(recorded)
  const ports = await freePorts(3)
  const servers: Record<string, string> = Object.fromEntries(
    ports.map((port, at) => ['abc'[at], `127.0.0.1:${port}`]),
  )
  const running = new Map<string, Program>()

  /** Closes the member's process if it runs, and starts a new one. */
  const restart = async (id: string, deploy: Deploy = {}): Promise<Program> => {
    const { fee = 0, node = process.execPath, release } = deploy
    const old = running.get(id)
    if (old?.isRunning) old.signal('SIGTERM')
    await old?.end()
    const env = {
      ...first.env,
      FEE: `${fee}`,
      LIBRARY: release ? `${pathToFileURL(release)}/packages/kontiki/dist/index.js` : 'kontiki',
      SETTINGS: JSON.stringify({ id, servers, dataDir: id, bootstrap: true, reserveBytes: 0 }),
    }
    const program = new Program([node, 'main.mjs'], { cwd, env })
    onTestFinished(async () => void (await program.kill()))
    running.set(id, program)
    return program
  }
  for (const id of 'abc') await restart(id, first)
  for (const program of running.values()) await program.shows(/^ready/m)
  const client = connectStore({ servers, machines: { bank }, timeoutMs: 60_000 })
  const admin = openAdmin({ servers })
  const observer = openClient({ servers })
  onTestFinished(() => observer.close())
  onTestFinished(async () => void (await Promise.all([client.close(), admin.close()])))

  let total = recorded?.total ?? 0
  const deposit = async (): Promise<void> => {
    await client.machines.bank.commands.add(10)
    total += 10
  }
  const statusOf = async (id: string) => {
    const reports = await observer.status()
    return reports.find((one) => one.id === id)?.status ?? expect.fail(`${id} does not answer`)
  }

  /** Makes deposits until these members have stored an agreement on one of them. */
  const agree = async (ids = 'abc'): Promise<void> => {
    await deposit()
    const statuses = await Promise.all([...'abc'].map(statusOf))
    const lastIndex = Math.max(...statuses.map(({ lastLogIndex }) => lastLogIndex))
    const hasAgreed = (id: string): boolean => {
      const disk = {
        list: () => ['committed'],
        read: () => readFileSync(join(cwd, id, 'committed')),
      }
      const records = decodeRecords(readReplayRecords(disk as never, crc32))
      return records.some(({ isAgreed, index }) => isAgreed && index > lastIndex)
    }
    await waitFor('the agreement', () => deposit().then(() => [...ids].every(hasAgreed)))
  }

  /** Waits until the members' own states have all deposits. */
  const expectTotals = async (ids = 'abc'): Promise<void> => {
    for (const id of ids)
      await (running.get(id) as Program).shows(new RegExp(`total ${total} here`))
  }
  const takeSnapshot = (id: string) => admin.takeSnapshot(servers[id] as string)
  await agree()
  return { running, client, restart, deposit, agree, statusOf, takeSnapshot, expectTotals }
}
