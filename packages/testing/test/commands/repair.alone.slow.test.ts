/**
 * Real servers whose files are flipped, emptied and removed in turn, while a client writes. Server
 * b is damaged while it runs, and at the same time server c while it is stopped.
 */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { crc32 } from 'node:zlib'
import { connectStore, openAdmin, openClient, type ServerStatus } from 'kontiki'
import { ReadOnlyDisk } from 'kontiki/internal/cluster/disk/index.js'
import { inspectDirectory } from 'kontiki/internal/consensus/storage/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { sampleOf } from '../../../../test/harness/sample.ts'
import { StoreProcesses, waitFor } from '../../src/process/index.ts'
import { type Damage, damageFile, damages } from '../../src/torture/damage.ts'

const segmentBytes = 2 * 1024 * 1024
const flags = ['--segment-bytes', `${segmentBytes}`, '--election-timeout', '200ms']

const constantFiles = ['identity', 'cluster'].flatMap((name) => [`${name}.json`, `${name}.copy`])
const smallFiles = [
  ...constantFiles,
  'machine',
  'machine.copy',
  'terms.json',
  'starts',
  'starts.json',
]

/** The names of the files that change their names, by their part in the log. */
const logFiles: Record<string, (names: string[]) => string | undefined> = {
  'current segment': (names) => names.filter((name) => /^segment.*log$/.test(name)).at(-2),
  'next segment': (names) => names.filter((name) => /^segment.*log$/.test(name)).at(-1),
  snapshot: (names) => names.findLast((name) => /^snapshot.*snap$/.test(name)),
}

class Member {
  readonly id: string
  readonly directory: string
  readonly #cluster: StoreProcesses
  readonly #client: ReturnType<typeof openClient>
  readonly #constant: Map<string, Buffer>

  constructor(cluster: StoreProcesses, id: string) {
    this.id = id
    this.directory = join(cluster.folder, `data-${id}`)
    this.#cluster = cluster
    this.#client = openClient({ servers: cluster.list([id]), timeoutMs: 2000 })
    this.#constant = new Map([...constantFiles, 'machine', 'machine.copy'].map(this.#read))
    onTestFinished(() => this.#client.close())
  }

  async status(): Promise<ServerStatus | null> {
    return (await this.#client.status())[0]?.status ?? null
  }

  /** Returns the path of a file. If it is a snapshot, the server takes one first. */
  async find(file: string): Promise<() => string> {
    if (file === 'snapshot') {
      const address = this.#cluster.addresses[this.id] as string
      await using admin = openAdmin({ servers: address })
      await admin.takeSnapshot(address, { timeoutMs: 30_000 })
    }
    const names = () => readdirSync(this.directory).sort()
    return () => join(this.directory, logFiles[file]?.(names()) ?? file)
  }

  /** Waits until the files are intact, and the server follows a leader and may vote. */
  async intact(after: string): Promise<void> {
    const isIntact = async (): Promise<boolean> => {
      const status = await this.status()
      const isWaiting = status?.cluster?.waiting ?? status?.cluster?.repairs?.pending
      return status?.leaderId != null && isWaiting == null && this.#hasIntactFiles()
    }
    await waitFor(`${this.id} is intact after ${after}`, isIntact, 60_000)
  }

  readonly #read = (name: string) => [name, readFileSync(join(this.directory, name))] as const

  #hasIntactFiles(): boolean {
    try {
      const { segments, ...parts } = inspectDirectory(new ReadOnlyDisk(this.directory), crc32)
      const names = readdirSync(this.directory)
      return (
        Object.values(parts).every(({ problem }) => problem === null) &&
        segments.length >= 2 &&
        smallFiles.every((name) => names.includes(name)) &&
        [...this.#constant].every(([name, bytes]) => this.#read(name)[1].equals(bytes)) &&
        statSync(join(this.directory, 'reserve')).size === 2 * segmentBytes
      )
    } catch {
      // The server is changing the files.
      return false
    }
  }
}

const cases = [...Object.keys(logFiles), ...smallFiles, 'reserve'].flatMap((file) =>
  sampleOf(`damage to ${file}`, damages).map((how): [string, Damage] => [file, how]),
)

async function damageWhileRunning(member: Member): Promise<void> {
  for (const [file, how] of cases) {
    damageFile((await member.find(file))(), how, 0.5)
    await member.intact(`its ${file} was ${how} while it ran`)
  }
  rmSync(member.directory, { recursive: true, maxRetries: 5 })
  await member.intact('its directory was deleted')
}

async function damageWhileStopped(cluster: StoreProcesses, member: Member): Promise<void> {
  for (const [file, how] of cases) {
    const pathOf = await member.find(file)
    await cluster.stop(member.id, 'SIGKILL')
    damageFile(pathOf(), how, 0.5)
    await cluster.start(member.id, { flags })
    await member.intact(`its ${file} was ${how} while it was stopped`)
  }
}

test('a member repairs each of its files, and no acknowledged write is lost', async () => {
  const cluster = await StoreProcesses.onFreePorts(['a', 'b', 'c'])
  onTestFinished(() => cluster.remove())
  await cluster.startAll({ flags })
  await using store = await connectStore({ servers: cluster.list(), timeoutMs: 60_000 })
  await store.put('key/0', 0)
  await waitFor('all have joined', () => {
    return ['b', 'c'].every((id) =>
      readdirSync(join(cluster.folder, `data-${id}`)).includes('cluster.copy'),
    )
  })
  const [b, c] = [new Member(cluster, 'b'), new Member(cluster, 'c')]
  await Promise.all([b.intact('the start'), c.intact('the start')])

  let written = 1
  let isWriting = true
  const writing = (async () => {
    for (; isWriting; await delay(40)) await store.put(`key/${written}`, written++)
  })()
  await Promise.all([damageWhileRunning(b), damageWhileStopped(cluster, c)]).finally(() => {
    isWriting = false
  })
  await writing
  expect((await b.status())?.cluster?.repairs?.count).toBeGreaterThan(Math.ceil(cases.length / 2))

  // Only the repaired directories remain, and both servers are needed for a majority.
  await Promise.all(['a', 'b', 'c'].map((id) => cluster.stop(id, 'SIGKILL')))
  await Promise.all(['b', 'c'].map((id) => cluster.start(id, { flags })))
  const values = []
  for await (const { value } of store.entries({ prefix: 'key/' })) values.push(value as number)
  expect(values.sort((one, other) => one - other)).toEqual([...Array(written).keys()])
  expect(written).toBeGreaterThan(2.5 * cases.length)
}, 600_000)
