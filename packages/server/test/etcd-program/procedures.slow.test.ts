/**
 * Each of etcd's procedures after each other one, and after itself. A model has etcd's results.
 * Without ALL_CASES=1, each procedure runs once.
 * With BESIDE_ETCD=1, the same steps also run on etcd, which checks the model.
 */
import { cpSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Program } from '@kontiki/testing/internal/process/index.js'
import { beforeEach, expect, test } from 'vitest'
import { sampleOf, wantsAllCases } from '../../../../test/harness/sample.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { allKeys, type Parsed } from '../etcd/json.ts'
import { etcdutl, outputOf, requireEtcd } from '../etcd/real-etcd.ts'
import { kontiki, listOf, type Machine, machinesFor, membersAt, stopAll } from './machines.ts'

const timeout = 600_000

/** etcd refuses changes of the members for five seconds after a start, unless its check is off. */
const flags = ['--election-timeout=500', '--heartbeat-interval=50', '--strict-reconfig-check=false']

const procedures = ['restore', 'restoreOfKontiki', 'force', 'add', 'remove', 'update'] as const

type Procedure = (typeof procedures)[number]
type Server = 'etcd' | 'Kontiki'

beforeEach(requireEtcd)

class Cluster {
  server: Server
  readonly #machines: readonly Machine[]
  readonly #initialMembers: readonly Machine[]
  readonly #snapshot: string
  /** The expected members and keys. The first member is never removed. */
  #members: Machine[]
  #keys: string[] = []
  /** The ids of the cluster and of its current and former members, since the last restore. */
  readonly #ids = new Map<Machine | 'cluster', string>()
  /** The advertised URLs of the members that have moved. Their flags stay as they were. */
  readonly #firstUrls = new Map<Machine, string>()
  #steps = 0

  private constructor(server: Server, machines: readonly Machine[]) {
    this.server = server
    this.#machines = machines
    this.#initialMembers = machines.slice(0, 2)
    this.#members = [...this.#initialMembers]
    this.#snapshot = join(this.#first.folder, 'snapshot')
  }

  /** Starts two members, and saves the snapshot that every restore uses. */
  static async start(server: Server): Promise<Cluster> {
    const cluster = new Cluster(server, await machinesFor('a', 'b', 'c', 'd', 'e'))
    await cluster.#startAll()
    await cluster.#check('the start')
    const endpoint = ['--endpoints', cluster.#first.client.url, '--dial-timeout=60s']
    await outputOf('etcdctl', ...endpoint, 'snapshot', 'save', cluster.#snapshot)
    return cluster
  }

  get #first(): Machine {
    return this.#members[0] as Machine
  }

  async run(procedure: Procedure | 'import'): Promise<void> {
    await this[procedure]()
    await this.#check(procedure)
  }

  /** Replaces only etcd's folder. The result is the same each time, byte for byte. */
  async restore(): Promise<void> {
    await this.#restoreWith(async (one) => {
      const restored = join(one.folder, 'restored')
      await outputOf(
        etcdutl,
        'snapshot',
        'restore',
        this.#snapshot,
        ...one.identity,
        '--data-dir',
        restored,
      )
      rmSync(join(one.dataDir, 'member'), { recursive: true, force: true })
      cpSync(restored, one.dataDir, { recursive: true })
      rmSync(restored, { recursive: true })
    })
  }

  async restoreOfKontiki(): Promise<void> {
    if (this.server === 'etcd') return this.restore()
    await this.#restoreWith(async ({ name, dataDir }) => {
      rmSync(dataDir, { recursive: true })
      await outputOf(...kontiki, 'restore', this.#snapshot, '--id', name, '--data-dir', dataDir)
    })
  }

  async force(): Promise<void> {
    await stopAll(this.#members.splice(1), 'SIGKILL')
    await this.#first.stop()
    await this.#start(this.#first, '--force-new-cluster')
  }

  async add(): Promise<void> {
    const added = this.#machines.find((one) => !this.#members.includes(one)) as Machine
    await this.#change('add', { peerURLs: [added.peerUrl] }, /Peer URLs already exists/)
    rmSync(added.dataDir, { recursive: true, force: true })
    this.#members.push(added)
    this.#ids.delete(added)
    this.#firstUrls.delete(added)
    await this.#start(added, '--initial-cluster-state=existing')
    // A new member of Kontiki is ready when it has its vote.
    if (this.server === 'etcd') return
    await waitFor('the vote', async () => (await fetch(`${added.client.url}/readyz`)).ok)
  }

  /** Removes the last member. If there is no other member, the former one is not found. */
  async remove(): Promise<void> {
    const isAlone = this.#members.length === 1
    const removed = (isAlone ? this.#initialMembers[1] : this.#members.pop()) as Machine
    const request = { ID: this.#ids.get(removed) }
    if (isAlone) {
      const removal = () => this.#first.client.post('cluster/member/remove', request)
      await waitFor('the refusal', async () => /member not found/.test((await removal()).message))
    } else await this.#change('remove', request, /member not found/)
    await removed.stop('SIGKILL')
  }

  async update(): Promise<void> {
    const moved = this.#first
    const url = `http://127.0.0.1:${(await freePorts(1))[0]}`
    await this.#change('update', { ID: this.#ids.get(moved), peerURLs: [url] })
    await waitFor('the URL at the member', async () => {
      return JSON.stringify(await membersAt(moved.client)).includes(url)
    })
    await moved.stop()
    if (!this.#firstUrls.has(moved)) this.#firstUrls.set(moved, moved.peerUrl)
    moved.peerUrl = url
    await this.#start(moved)
  }

  /** After an import, etcd first runs again, and has the data from before that import. */
  async import(): Promise<void> {
    if (this.server === 'Kontiki') {
      await stopAll(this.#members, 'SIGKILL')
      this.server = 'etcd'
      this.#keys.pop()
      await this.#startAll()
      await this.#check('the rollback')
    }
    await stopAll(this.#members, 'SIGKILL')
    this.server = 'Kontiki'
    await this.#startAll()
  }

  async #restoreWith(write: (one: Machine) => Promise<void>): Promise<void> {
    await stopAll(this.#members, 'SIGKILL')
    this.#members = [...this.#initialMembers]
    this.#keys.splice(1)
    this.#ids.clear()
    this.#firstUrls.clear()
    for (const one of this.#members) one.cluster = listOf(...this.#members)
    await Promise.all(this.#members.map(write))
    await this.#startAll()
  }

  /** Repeats a request whose answer may be lost. `done` is the error of such a repetition. */
  async #change(path: string, request: object, done?: RegExp): Promise<void> {
    await waitFor(`member ${path}`, () => {
      return this.#first.client.call(`cluster/member/${path}`, request).catch((error) => {
        if (done?.test(`${error}`)) return true
        throw error
      })
    })
  }

  #startAll(): Promise<unknown> {
    return Promise.all(this.#members.map((one) => this.#start(one)))
  }

  /** If Kontiki refuses a directory with two histories, this follows the remedy in the message. */
  async #start(one: Machine, ...more: string[]): Promise<void> {
    one.cluster = listOf(...this.#members)
    const advertised = `--initial-advertise-peer-urls=${this.#firstUrls.get(one) ?? one.peerUrl}`
    const all = [...flags, advertised, ...more]
    const start = (): Program =>
      this.server === 'etcd' ? one.startEtcd(...all) : one.startKontiki(...all)
    const line = await start().says(/ready to serve client requests|to import etcd's data, move/)
    if (line.includes('ready to serve')) return
    const [, named = ''] = /move (.*) away on all members/.exec(line) ?? []
    await one.stop()
    if (named === `all other files of ${one.dataDir}`) {
      cpSync(join(one.dataDir, 'member'), join(one.folder, 'kept', 'member'), { recursive: true })
      rmSync(one.dataDir, { recursive: true })
      renameSync(join(one.folder, 'kept'), one.dataDir)
    } else {
      expect(named).toBe(join(one.dataDir, 'kontiki'))
      rmSync(named, { recursive: true })
    }
    await start().says(/ready to serve client requests/)
  }

  /** Writes a new key. Each member must then have the expected keys, members and ids. */
  async #check(after: string): Promise<void> {
    const step = `${String(this.#steps++).padStart(2, '0')} after ${after}`
    await waitFor(`a put ${step}`, () => this.#first.client.put(step, ''))
    this.#keys.push(step)
    const urls = this.#members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).sort()
    for (const one of this.#members) {
      const { header, kvs } = await waitFor('a read', () => one.client.call('kv/range', allKeys))
      expect(
        kvs.map(({ key }: Parsed) => atob(key)),
        step,
      ).toEqual(this.#keys)
      const listed = async () => {
        const { members } = await membersAt(one.client)
        return members.map(({ name, peerURLs }: Parsed) => `${name}=${peerURLs}`)
      }
      await expect.poll(listed, { timeout: 60_000, message: step }).toEqual(urls)
      for (const [owner, id] of [
        [one, header.member_id],
        ['cluster', header.cluster_id],
      ] as const) {
        expect(id, step).toBe(this.#ids.get(owner) ?? id)
        this.#ids.set(owner, id)
      }
    }
  }
}

/** Returns a shortest sequence in which each item directly follows each item (de Bruijn). */
function allPairsOf<Item>(items: readonly Item[]): Item[] {
  const cycle = items.flatMap((item, at) => [
    item,
    ...items.slice(at + 1).flatMap((later) => [item, later]),
  ])
  return [...cycle, ...items.slice(0, 1)]
}

const servers: Server[] = process.env.BESIDE_ETCD ? ['Kontiki', 'etcd'] : ['Kontiki']

test.each(servers)('%s carries out one procedure after another', { timeout }, async (server) => {
  const steps = allPairsOf(procedures)
  const pairs = new Set(steps.slice(1).map((step, at) => `${steps[at]} ${step}`))
  expect(pairs.size).toBe(procedures.length ** 2)
  const cluster = await Cluster.start(server)
  for (const step of wantsAllCases ? steps : procedures) await cluster.run(step)
})

const imports: (Procedure | 'import')[][] = [
  ['restore', 'import', 'restore', 'restoreOfKontiki'],
  ['force', 'import', 'import', 'add'],
  ['add', 'import', 'remove'],
  ['remove', 'import', 'update'],
  ['update', 'import', 'force'],
]

test.each(sampleOf('imports from etcd', imports))(
  'etcd carries out %s, and Kontiki continues',
  { timeout },
  async (...steps) => {
    const cluster = await Cluster.start('etcd')
    for (const step of steps) await cluster.run(step)
  },
)
