/** The instances of a service with a store, a state machine and a database: simulated or real. */
import * as sqlite from '@kontiki/sqlite'
import * as kontiki from 'kontiki'
import { reportServer } from 'kontiki/internal/api/runtime/index.js'
import { expect } from 'vitest'

export const limits = { quotaBytes: 2 ** 21, timeoutMs: 10_000 }

export function machinesOf(library = { kontiki, sqlite }) {
  const tickets = library.kontiki.defineMachine({
    version: 1,
    state: () => ({ sold: 0 }),
    commands: { sell: (state) => ++state.sold },
    queries: { sold: (state) => state.sold },
  })
  const db = library.sqlite.defineDatabase({
    migrations: ['CREATE TABLE notes (body TEXT)'],
    procedures: { note: { 1: (tx) => tx.run("INSERT INTO notes VALUES ('')").changes } },
  })
  return { tickets, db, imported: library.sqlite.defineDatabase({}) }
}

export type Caller = kontiki.Store & kontiki.WithMachines<ReturnType<typeof machinesOf>>
export type Member = Caller & kontiki.MemberStore

export interface Start {
  /** The initial members, one letter each. A member that is not among them joins. */
  readonly initial: string
  readonly withoutMachines?: boolean
  /** Runs the previous release. A simulation only treats the cluster as not new. */
  readonly isPrevious?: boolean
}

export abstract class Service {
  /** The members that run. */
  readonly members = new Map<string, Member>()
  /** The member whose process is paused. */
  frozen: string | null = null
  wasRestored = false
  /** The codes of the warnings of all members. */
  readonly warnings = new Set<string>()
  /** A call that takes longer counts as waiting. */
  readonly patienceMs: number = 4 * limits.timeoutMs
  readonly adminLimits: { timeoutMs?: number } = {}
  abstract readonly addresses: Readonly<Record<string, string>>
  abstract readonly admin: kontiki.Admin
  readonly #gauges = new Map<string, (to: { observe(value: number): void }) => void>()
  readonly #starts = new Map<string, Start>()

  abstract sleep(ms: number): Promise<void>
  abstract connect(): Caller
  protected abstract openMember(id: string, start: Start): Promise<Member>
  protected abstract stopMember(id: string): Promise<void>

  /** Whether a compaction may overtake a subscriber. In simulated time, no subscriber is late. */
  get mayOutrunSubscribers(): boolean {
    return false
  }

  /** Starts members, each as at its last start except for `changes`. */
  async start(ids: string, changes: Partial<Start> = {}): Promise<void> {
    for (const id of ids) {
      const start = { initial: 'abc', ...this.#starts.get(id), ...changes }
      this.#starts.set(id, start)
      const member = await this.openMember(id, start)
      member.server.on('warning', ({ code }) => this.warnings.add(code))
      this.members.set(id, member)
      reportServer(member.server, { meter: this.#meterOf(id) })
    }
  }

  async stop(ids: string): Promise<void> {
    for (const id of ids) {
      await this.stopMember(id)
      this.members.delete(id)
    }
  }

  async add(id: string, start: Start, votes = true): Promise<void> {
    await this.start(id, start)
    await this.admin.addServer(id, this.addresses[id] as string, { votes })
  }

  /** Waits until all members serve, and makes `a` the leader. */
  async ready(): Promise<void> {
    for (const member of this.members.values()) {
      await member.ready()
      await member.machines?.db.ready()
      await member.machines?.imported.ready()
    }
    await this.eventually(() => this.admin.transferLeadership('a'))
  }

  async backup(): Promise<Buffer> {
    const chunks: Uint8Array[] = []
    for await (const chunk of this.admin.backup()) chunks.push(chunk)
    return Buffer.concat(chunks)
  }

  member(id: string): Member {
    return this.members.get(id) ?? expect.fail(`${id} is down`)
  }

  /** Repeats a check until it passes, for half a minute. */
  async eventually(check: () => unknown): Promise<void> {
    for (let left = 300; ; left--, await this.sleep(100)) {
      try {
        return void (await check())
      } catch (error) {
        if (left === 0) throw error
      }
    }
  }

  metric(id: string, name: string): number | undefined {
    const values: number[] = []
    this.#gauges.get(`${id} ${name}`)?.({ observe: (value) => void values.push(value) })
    return values[0]
  }

  #meterOf(id: string): NonNullable<kontiki.Telemetry['meter']> {
    return {
      createHistogram: () => ({ record() {} }),
      createObservableGauge: (name) => ({
        addCallback: (observe) => void this.#gauges.set(`${id} ${name}`, observe),
        removeCallback() {},
      }),
    }
  }

  protected placeOf(id: string, { initial }: Start) {
    const known = Object.entries(this.addresses).filter(([one]) => (initial + id).includes(one))
    const how = initial.includes(id) ? { bootstrap: true } : { join: true }
    return { id, servers: Object.fromEntries(known), ...how }
  }
}
