/** A service with real disks and ports, for the conditions that need a release or a command. */
import { execFile } from 'node:child_process'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { Admin, KontikiError } from 'kontiki'
import { onTestFinished } from 'vitest'
import { directory, kontiki } from '../../../../test/harness/built-stores.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { loadRelease } from '../../../../test/releases/libraries.ts'
import { type Caller, limits, type Member, machinesOf, Service, type Start } from './service.ts'

const root = join(import.meta.dirname, '../../../..')

/** Threads and SQLite's helper processes need the compiled code. */
const current = { kontiki, sqlite: await import(join(root, 'packages/sqlite/dist/index.js')) }

/** Long enough for a busy host. */
const timeoutMs = 60_000

export class RealService extends Service {
  readonly addresses: Readonly<Record<string, string>>
  readonly admin: Admin
  override readonly adminLimits = { timeoutMs }
  override readonly patienceMs = 1.5 * timeoutMs
  /** The setting of the members that run the current code. */
  protected thread: URL | undefined
  readonly #folder: string

  static async create(): Promise<RealService> {
    return new RealService(await freePorts(3))
  }

  constructor(ports: readonly number[]) {
    super()
    this.#folder = directory()
    this.addresses = Object.fromEntries(ports.map((port, at) => ['abcd'[at], `127.0.0.1:${port}`]))
    this.admin = kontiki.openAdmin({ servers: this.addresses })
    onTestFinished(() => this.admin.close())
  }

  /** A store that is short of space can keep less history than a pause of a busy host lasts. */
  override get mayOutrunSubscribers(): boolean {
    return this.warnings.has('STORE_NEARLY_FULL') || this.warnings.has('STORE_FULL')
  }

  sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { ref: false })
  }

  connect(): Caller {
    const machines = machinesOf(current)
    const client = kontiki.connectStore({ servers: this.addresses, machines, timeoutMs })
    onTestFinished(() => client.close())
    return client
  }

  /** A backup's requests wait only five seconds, so it is repeated as long as other calls wait. */
  override async backup(): Promise<Buffer> {
    for (const deadline = performance.now() + timeoutMs; ; ) {
      try {
        return await super.backup()
      } catch (error) {
        if ((error as KontikiError).code !== 'TIMEOUT' || performance.now() > deadline) throw error
      }
    }
  }

  /** Replaces the cluster by one from its backup. */
  async restore(): Promise<void> {
    const file = join(this.#folder, 'backup')
    await writeFile(file, await this.backup())
    await this.stop('cba')
    this.wasRestored = true
    for (const id of 'abc') {
      const dataDir = this.dataDirOf(id)
      await rm(dataDir, { recursive: true })
      const command = [join(root, 'bin/kontiki.js'), 'restore', file, '--id', id]
      await promisify(execFile)(process.execPath, [...command, '--data-dir', dataDir])
    }
    await this.start('abc')
  }

  protected dataDirOf(id: string): string {
    return join(this.#folder, id)
  }

  /** The only place that opens a real member. */
  protected async openMember(id: string, start: Start): Promise<Member> {
    const library = start.isPrevious ? await loadRelease() : current
    const member = await library.kontiki.openStore({
      ...this.placeOf(id, start),
      ...limits,
      timeoutMs,
      dataDir: this.dataDirOf(id),
      segmentBytes: 2 ** 20,
      machines: (start.withoutMachines ? undefined : machinesOf(library)) as ReturnType<
        typeof machinesOf
      >,
      thread: !start.isPrevious && (this.thread ?? false),
    })
    onTestFinished(() => member.close())
    return member
  }

  protected stopMember(id: string): Promise<void> {
    return this.member(id).close()
  }
}
