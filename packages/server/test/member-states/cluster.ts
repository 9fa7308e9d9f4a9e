/** A cluster in this process, whose member `c` a test brings into a state. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type Admin, defineDiskMachine, type MemberStore, openAdmin, openStore } from 'kontiki'
import { newSecret } from 'kontiki/internal/store/access/index.js'
import type { AccessChange } from 'kontiki/internal/store/machine/index.js'
import { memberOf, type RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { Workplace } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'

export const key = 'payroll'
export const value = 'confidential'

/** The password of each user is its name. */
export const rootLogin = { user: 'root', password: 'root' }

const timeoutMs = 60_000

export function importBuilt(path: string) {
  return import(new URL(`../../../${path}`, import.meta.url).href)
}

/** The faults of one member's on-disk state machine. */
interface Faults {
  apply?: 'ENOSPC'
  check?: 'CORRUPT'
  /** The method that does not return before the test ends. */
  hangsIn?: 'snapshot' | 'restore'
  isHanging?: boolean
}

function filesWith(faults: Faults, ended: Promise<void>) {
  const fail = (code: string | undefined): void => {
    if (code !== undefined) throw Object.assign(new Error(`the test has planted ${code}`), { code })
  }
  const mayHang = async (method: Faults['hangsIn']): Promise<void> => {
    if (faults.hangsIn !== method) return
    faults.isHanging = true
    await ended
  }
  return defineDiskMachine({
    version: 1,
    open(directory: string) {
      const path = join(directory, 'indexes.json')
      let indexes: number[] = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : []
      const store = (all: number[]): void => {
        writeFileSync(path, JSON.stringify(all))
        indexes = all
      }
      return {
        stored: () => ({
          index: indexes.at(-1) ?? 0,
          results: indexes.map((index) => [index, Buffer.of()] as const),
        }),
        apply({ commands }) {
          fail(faults.apply)
          store([...indexes, ...commands.map(({ index }) => index)])
          return commands.map(() => Buffer.of())
        },
        query: () => Buffer.of(),
        sync() {},
        check: () => fail(faults.check),
        snapshot() {
          const copy = Buffer.from(JSON.stringify(indexes))
          const chunks = async function* () {
            await mayHang('snapshot')
            yield copy
          }
          return { chunks: chunks() }
        },
        async restore(chunks) {
          const json = await text(chunks)
          await mayHang('restore')
          store(JSON.parse(json))
        },
        close() {},
      }
    },
  })
}

type Member = MemberStore & {
  readonly machines: { readonly files: { propose(command: Uint8Array): Promise<unknown> } }
}

export class Cluster {
  readonly place = new Workplace()
  readonly faults: Record<string, Faults> = { a: {}, b: {}, c: {} }
  readonly hasUsers: boolean
  readonly addresses: Record<string, string>
  /** Whether the members have an on-disk state machine, whose functions a thread cannot run. */
  hasFiles = true
  readonly #members = new Map<string, Member>()
  #end = (): void => {}
  readonly #ended = new Promise<void>((resolve) => {
    this.#end = resolve
  })

  constructor(ports: readonly number[], hasUsers: boolean) {
    const [a, b, c] = ports.map((port) => `127.0.0.1:${port}`) as [string, string, string]
    this.addresses = { a, b, c }
    this.hasUsers = hasUsers
  }

  static async make(hasUsers: boolean): Promise<Cluster> {
    return new Cluster(await freePorts(3), hasUsers)
  }

  member(id: string): Member {
    return this.#members.get(id) as Member
  }

  dataDir(id: string): string {
    return join(this.place.folder, id)
  }

  async open(id: string, settings: object = {}): Promise<Member> {
    const files = filesWith(this.faults[id] ?? {}, this.#ended)
    // A thread runs the build.
    const open =
      'thread' in settings ? (await importBuilt('kontiki/dist/index.js')).openStore : openStore
    const member = await open({
      ...{ id, servers: this.addresses, dataDir: this.dataDir(id), bootstrap: true, timeoutMs },
      ...(this.hasFiles && { machines: { files } }),
      // The leader should stay the same on a busy host.
      raft: { trailingEntriesMax: 0, electionTimeoutMinMs: 500, electionTimeoutMaxMs: 1000 },
      ...settings,
    })
    member.server.on('warning', () => {})
    this.#members.set(id, member as Member)
    return member as Member
  }

  /** Starts the members, and stores the key. The member `c` is a follower. */
  async start(ids = 'abc', settingsOfC: object = {}): Promise<void> {
    const servers = Object.fromEntries([...ids].map((id) => [id, this.addresses[id]]))
    const opening = [...ids].map((id) => this.open(id, { servers, ...(id === 'c' && settingsOfC) }))
    await Promise.all((await Promise.all(opening)).map((member) => member.ready()))
    await this.admin((admin) => admin.transferLeadership('a', { timeoutMs }))
    await this.member('a').put(key, value)
    await this.writeFiles()
  }

  async writeFiles(): Promise<void> {
    if (this.hasFiles) await this.member('a').machines.files.propose(Buffer.of(1))
  }

  /** With users: enables access control, with the administrators `root` and `eve`. */
  async enableAccessControl(): Promise<void> {
    if (!this.hasUsers) return
    const { passwords } = this.#first.guard
    for (const user of ['root', 'eve']) {
      await this.#change({ action: 'addUser', user, passwordHash: await passwords.hash(user) })
      await this.#change({ action: 'grantRole', user, role: 'root' })
    }
    await this.#change({ action: 'enable', secret: newSecret() })
  }

  async deleteEve(): Promise<void> {
    if (this.hasUsers) await this.#change({ action: 'deleteUser', user: 'eve' })
  }

  /** Waits until `c` has applied everything that `a` has. */
  async settle(): Promise<void> {
    const statusOf = (id: string) => this.member(id).server.status()
    await waitFor('c has caught up', () => statusOf('c').lastApplied === statusOf('a').lastLogIndex)
  }

  /** The call gives up if its login takes a second, as hashing a password can on a busy host. */
  async takeSnapshot(id: string): Promise<void> {
    const take = (admin: Admin) => admin.takeSnapshot(this.addresses[id] ?? '', { timeoutMs })
    await waitFor(`${id} has taken a snapshot`, () => this.admin(take))
  }

  async admin<Result>(act: (admin: Admin) => Promise<Result>): Promise<Result> {
    const admin = openAdmin({ servers: this.addresses.a ?? '', login: rootLogin })
    return act(admin).finally(() => admin.close())
  }

  async close(ids: string): Promise<void> {
    await Promise.all([...ids].map((id) => this.#members.get(id)?.close()))
  }

  async remove(): Promise<void> {
    this.#end()
    await this.close('abc')
    this.place.remove()
  }

  get #first(): RunningStore {
    return memberOf(this.member('a')) as RunningStore
  }

  async #change(change: AccessChange): Promise<void> {
    // The first change is refused, and makes the leader activate access control.
    await waitFor('the change', () => this.#first.propose({ kind: 'access', change }))
  }
}
