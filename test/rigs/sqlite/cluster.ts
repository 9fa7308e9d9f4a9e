/** Processes with `openDatabase`, each behind a proxy that can cut its connections. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { connectDatabase, type DatabaseClient } from '@kontiki/sqlite'
import { freePorts, type Program, StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { LinkProxy, Network } from '@kontiki/testing/internal/torture/index.js'
import { type Admin, openAdmin, openClient, type ServerStatus } from 'kontiki'

/** The program of each member. It calls `givenSettings`, and reports on standard error. */
export interface MemberProgram {
  readonly file: string
  /** Returns whether it has used a line. Other lines are printed. */
  readonly takesLine: (line: string) => boolean
}

const plainMember: MemberProgram = { file: './member.js', takesLine: () => false }

export interface Member {
  readonly id: string
  readonly address: string
  /** The address behind the proxy. */
  readonly listen: string
}

export class Cluster {
  readonly members: Member[] = []
  readonly network = new Network(() => {
    for (const proxy of this.#proxies) proxy.flush()
  })
  readonly #proxies: LinkProxy[] = []
  readonly #processes = new StoreProcesses(
    {},
    mkdtempSync(join(process.env.KONTIKI_BENCH_DIR ?? tmpdir(), 'kontiki-sqlite-')),
  )
  readonly #settings: object
  readonly #hasProxies: boolean
  readonly #program: MemberProgram
  #initialMembers: readonly string[] = []

  constructor(settings: object, hasProxies: boolean, program = plainMember) {
    this.#program = program
    this.#settings = settings
    this.#hasProxies = hasProxies
  }

  get servers(): Record<string, string> {
    return Object.fromEntries(this.members.map(({ id, address }) => [id, address]))
  }

  /**
   * Starts members: the first ones bootstrap the cluster, and later ones wait until they are added.
   */
  async start(count: number): Promise<Member[]> {
    const started: Member[] = []
    for (let i = 0; i < count; i++) {
      const id = `s${Object.keys(this.#processes.addresses).length + 1}`
      const [port = 0, front = 0] = await freePorts(2)
      const address = `127.0.0.1:${this.#hasProxies ? front : port}`
      this.#processes.addresses[id] = address
      started.push({ id, address, listen: `127.0.0.1:${port}` })
      if (!this.#hasProxies) continue
      this.#proxies.push(new LinkProxy(id, port, this.network))
      await this.#proxies.at(-1)?.listen(front)
    }
    if (this.members.length === 0) this.#initialMembers = started.map(({ id }) => id)
    this.members.push(...started)
    await Promise.all(started.map((member) => this.restart(member)))
    return started
  }

  /** The process of each member that has not been killed, by its id. */
  get programs(): ReadonlyMap<string, Program> {
    return this.#processes.running
  }

  kill({ id }: Member): Promise<void> {
    return this.#processes.stop(id, 'SIGKILL')
  }

  async restart(member: Member): Promise<void> {
    const { id, listen } = member
    const { file, takesLine } = this.#program
    await this.kill(member)
    await this.#processes.start(id, {
      program: [process.execPath, fileURLToPath(new URL(file, import.meta.url))],
      members: this.#initialMembers,
      flags: ['--settings', JSON.stringify({ ...this.#settings, listen })],
      onLine: (line) => {
        if (!line.startsWith('listening') && !takesLine(line)) console.error(`${id}: ${line}`)
      },
    })
  }

  connect(members: readonly Member[] = this.members, migrations: string[] = []): DatabaseClient {
    const servers = members.map(({ address }) => address)
    return connectDatabase({ servers, migrations, timeoutMs: 30_000 })
  }

  async administer(action: (admin: Admin) => Promise<unknown>): Promise<void> {
    const admin = openAdmin({ servers: this.servers })
    await action(admin).finally(() => admin.close())
  }

  async status({ address }: Member): Promise<ServerStatus> {
    const client = openClient({ servers: [address], timeoutMs: 30_000 })
    const [report] = await client.status().finally(() => client.close())
    if (!report?.status) throw report?.error
    return report.status
  }

  /** Throws if a member has ended by itself. */
  checkAlive(): void {
    for (const [id, program] of this.programs) {
      if (program.death !== null) throw new Error(`${id} has ended ${program.death}`)
    }
  }

  async stop(): Promise<void> {
    await this.#processes.remove()
    for (const proxy of this.#proxies) proxy.close()
  }
}
