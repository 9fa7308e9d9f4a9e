/**
 * Runs `openReplica` in simulated time. Storages are slow, and crash during their calls. The
 * network loses, repeats, reorders and blocks messages. Members crash, join and leave.
 */

import type { CasRegisterInput, CasRegisterOutput } from '@kontiki/testing/linearizability'
import { casRegisterModel, check, HistoryBuilder } from '@kontiki/testing/linearizability'
import { turn } from '../../../../test/harness/waiting.ts'
import { Simulation } from '../../../testing/src/sim/time/simulation.ts'
import { utf8Decode, utf8Encode } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import { decodeState } from '../../src/portable/formats.ts'
import { openReplicaOn } from '../../src/portable/open-replica.ts'
import type { Runtime } from '../../src/portable/runtime.ts'
import {
  KontikiError,
  type KontikiReplica,
  memoryStorage,
  type ReplicaStorage,
  type StateMachine,
} from '../../src/replica.ts'

/** Registers. `writes` counts each value, so that a command that was applied twice shows. */
class Registers implements StateMachine<CasRegisterInput, CasRegisterInput, CasRegisterOutput> {
  state: { values: Record<string, number>; writes: Record<number, number> } = {
    values: {},
    writes: {},
  }

  apply(command: CasRegisterInput): CasRegisterOutput {
    const { values, writes } = this.state
    if (command.kind === 'read') throw new Error('a read is no command')
    const value = (command.kind === 'cas' ? command.to : command.value) as number
    writes[value] = (writes[value] ?? 0) + 1
    if (command.kind === 'cas' && values[command.key] !== command.from) return { kind: 'refused' }
    values[command.key] = value
    return { kind: 'done' }
  }

  query({ key }: CasRegisterInput): CasRegisterOutput {
    return { kind: 'value', value: this.state.values[key] ?? null }
  }

  /** The padding makes a snapshot span several messages. */
  snapshot(): Uint8Array[] {
    return [utf8Encode(JSON.stringify(this.state).padEnd(5000))]
  }

  restore([bytes]: Iterable<Uint8Array>): void {
    this.state = JSON.parse(utf8Decode(bytes as Uint8Array) as string)
  }
}

/** The time from one start of a member to its crash. */
interface Life {
  isOver: boolean
  readonly machine: Registers
  replica: KontikiReplica | null
  receive: ((message: Uint8Array) => void) | null
  readonly cleanups: (() => void)[]
}

const voters = ['a', 'b', 'c']
const faultsMs = 12_000

/** `early`: each write resolves before it is durable, so that members send before they save. */
export type PlantedBug = 'early' | null

export class ReplicaWorld {
  readonly counts = {
    operations: 0,
    crashes: 0,
    snapshots: 0,
    installs: 0,
    changes: 0,
    tornRecords: 0,
  }
  readonly #world = new Simulation()
  readonly #random: Random
  readonly #bug: PlantedBug
  readonly #disks = new Map<string, ReplicaStorage>()
  readonly #lives = new Map<string, Life>()
  readonly #history = new HistoryBuilder<CasRegisterInput, CasRegisterOutput>()
  readonly #leaders = new Map<number, string>()
  readonly #problems: string[] = []
  /** How often each written value must have been applied. Missing if the outcome is unknown. */
  readonly #expected = new Map<number, number>()
  readonly #joiners = new Set<string>()
  readonly #diskMs: number
  #apart: readonly string[] = []
  #lastValue = 0

  constructor(seed: number, bug: PlantedBug = null) {
    this.#random = new Random(seed)
    this.#bug = bug
    this.#diskMs = this.#random.pick([2, 10, 40])
  }

  /** Rejects if the run has broken a promise. */
  async run(): Promise<void> {
    let isDone = false
    const done = this.#scenario().finally(() => {
      isDone = true
    })
    done.catch(() => {})
    while (!isDone && this.#problems.length === 0) {
      if (this.#world.now > 300_000) throw new Error('the cluster has not recovered')
      this.#world.step()
      // Each event waits for all promises of the one before. A whole turn would cost more.
      await (this.#world.events % 5000 === 0 ? turn() : new Promise((end) => process.nextTick(end)))
    }
    if (this.#problems.length > 0) throw new Error(this.#problems[0])
    await done
  }

  get #hasFaults(): boolean {
    return this.#world.now < faultsMs
  }

  async #scenario(): Promise<void> {
    for (const id of voters) this.#start(id)
    const clients = ['p', 'q', 'r', 's'].map((name) => this.#client(name))
    const [members] = await Promise.all([this.#operator(), this.#nemesis(), ...clients])
    await this.#sleep(2000)
    const lives = members.map((id) => this.#lives.get(id) as Life)
    for (const { replica, machine } of lives) {
      for (const key of ['x', 'y']) {
        const input = { kind: 'read', key } as const
        const operation = this.#history.call('last', input)
        const output = await (replica as KontikiReplica).query(input, { timeoutMs: 60_000 })
        this.#history.return(operation, output as CasRegisterOutput)
      }
      const { writes } = machine.state
      for (let value = 1; value <= this.#lastValue; value++) {
        const count = writes[value] ?? 0
        if (count === (this.#expected.get(value) ?? Math.min(count, 1))) continue
        throw new Error(`write ${value} was applied ${count} times, which contradicts its outcome`)
      }
    }
    const { verdict } = check(casRegisterModel, this.#history.build())
    if (verdict !== 'ok') throw new Error(`the history is not linearizable: ${verdict}`)
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#world.later(ms, resolve))
  }

  /** Calls a random running member. Rejects if that member crashes first. */
  async #use<Result>(action: (replica: KontikiReplica) => Promise<Result>): Promise<Result> {
    for (; ; await this.#sleep(20)) {
      const { replica, isOver, cleanups } = this.#random.pick([...this.#lives.values()])
      if (replica === null || isOver || replica.status().part === 'joining') continue
      return new Promise((resolve, reject) => {
        cleanups.push(() => reject(new KontikiError('CLOSED', 'unknown', 'crashed')))
        action(replica).then(resolve, reject)
      })
    }
  }

  async #client(name: string): Promise<void> {
    const random = this.#random
    let seen = 0
    for (; this.#hasFaults; await this.#sleep(random.between(0, 60))) {
      const key = random.pick(['x', 'y'])
      const value = ++this.#lastValue
      const input = random.pick<CasRegisterInput>([
        { kind: 'read', key },
        { kind: 'write', key, value },
        { kind: 'cas', key, from: seen, to: value },
      ])
      const operation = this.#history.call(name, input)
      const [timeoutMs, session] = [random.pick([100, 1500]), random.chance(0.8)]
      try {
        const output = (await this.#use((replica) => {
          if (input.kind === 'read') return replica.query(input, { timeoutMs })
          return replica.propose(input, { timeoutMs, session })
        })) as CasRegisterOutput
        this.#history.return(operation, output)
        this.counts.operations += 1
        if (output.kind === 'value') seen = Number(output.value)
        else this.#expected.set(value, 1)
      } catch (error) {
        if (!(error instanceof KontikiError)) throw error
        const hadNoEffect = error.outcome === 'notApplied' || input.kind === 'read'
        if (hadNoEffect) this.#expected.set(value, 0)
        this.#history[hadNoEffect ? 'fail' : 'lose'](operation)
      }
    }
  }

  /** Adds a member and removes another, again and again. A removed name may return empty. */
  async #operator(): Promise<string[]> {
    const members = [...voters]
    const change = async (action: (replica: KontikiReplica) => Promise<unknown>) => {
      while ((await this.#use(action).catch(() => null)) === null) await this.#sleep(100)
    }
    const settings = { timeoutMs: 3000 }
    for (await this.#sleep(1000); this.#hasFaults; await this.#sleep(500)) {
      const id = this.#random.pick(
        ['a', 'b', 'c', 'd', 'e'].filter((one) => !members.includes(one)),
      )
      this.#start(id, true)
      await change((replica) => replica.addServer(id, settings))
      const [old = ''] = members.splice(this.#random.integer(0, 2), 1, id)
      await change((replica) => replica.removeServer(old, settings))
      this.#end(old)
      this.#lives.delete(old)
      this.#disks.delete(old)
      this.counts.changes += 1
    }
    return members
  }

  async #nemesis(): Promise<void> {
    const random = this.#random
    for (; this.#hasFaults; await this.#sleep(random.between(100, 1500))) {
      const ids = [...this.#lives.keys()]
      const fault = random.pick(['one', 'one', 'all', 'partition', 'partition', 'heal', 'heal'])
      if (fault === 'partition') this.#apart = [random.pick(ids)]
      else if (fault === 'heal') this.#apart = []
      else for (const id of fault === 'all' ? ids : [random.pick(ids)]) this.#crash(id)
    }
    this.#apart = []
  }

  #end(id: string): void {
    const life = this.#lives.get(id) as Life
    life.isOver = true
    for (const cleanup of life.cleanups.splice(0)) cleanup()
  }

  #crash(id: string): void {
    const life = this.#lives.get(id) as Life
    if (life.isOver) return
    this.#end(id)
    this.counts.crashes += 1
    this.#world.later(this.#random.pick([5, 100, 1000]), () => {
      if (this.#lives.get(id) === life) this.#start(id)
    })
  }

  #start(id: string, joins = false): void {
    if (joins) this.#joiners.add(id)
    const machine = new Registers()
    const life: Life = { isOver: false, machine, replica: null, receive: null, cleanups: [] }
    this.#lives.set(id, life)
    const opened = openReplicaOn(this.#runtime(life), {
      id,
      ...(this.#joiners.has(id) ? { join: true } : { voters }),
      stateMachine: machine as StateMachine<unknown, unknown, unknown>,
      storage: this.#storage(id, life),
      transport: {
        send: (to, message) => life.isOver || this.#send(id, to, message),
        listen: (receive) => Object.assign(life, { receive }),
      },
      messageBytesMax: 4096,
      raft: { trailingEntriesMax: 2, verify: true },
      snapshots: { logEntriesMax: this.#random.pick([5, 30]), acceptChangedReplay: false },
    })
    const report = (error: Error) => this.#problems.push(`${id} has failed: ${error.message}`)
    opened.then((replica) => {
      life.replica = replica
      replica.on('error', report)
      replica.on('warning', ({ code, text }) => {
        if (/CONTRADICTION|DIVERGED|FAILED|INVALID/.test(code)) this.#problems.push(text)
      })
      replica.on('role', ({ role, term }) => {
        if (role !== 'leader') return
        if (this.#leaders.has(term)) this.#problems.push(`term ${term} has two leaders`)
        this.#leaders.set(term, id)
      })
      const restore = machine.restore.bind(machine)
      machine.restore = (chunks) => {
        this.counts.installs += 1
        restore(chunks)
      }
    }, report)
  }

  #runtime(life: Life): Runtime {
    const after = (ms: number, action: () => void) => {
      let isCancelled = false
      this.#world.later(ms + 0.01, () => life.isOver || isCancelled || action())
      return () => {
        isCancelled = true
      }
    }
    const random = this.#random.fork('member')
    return { now: () => this.#world.now, after, soon: (callback) => after(0, callback), random }
  }

  #send(from: string, to: string, message: Uint8Array): void {
    const random = this.#random
    if (this.#apart.includes(from) !== this.#apart.includes(to)) return
    const copies = this.#hasFaults ? random.pick([0, 2, 2, ...Array<number>(27).fill(1)]) : 1
    for (let copy = 0; copy < copies; copy++) {
      const delayMaxMs = this.#hasFaults && random.chance(copy === 0 ? 0.01 : 0.5) ? 1500 : 8
      this.#world.later(random.between(0.1, delayMaxMs), () => {
        const life = this.#lives.get(to)
        if (life?.isOver === false) life.receive?.(message)
      })
    }
  }

  /** A crash during a write leaves all of it or nothing, and any of the records of `deleteLog`. */
  #storage(id: string, life: Life): ReplicaStorage {
    const disk = this.#disks.get(id) ?? memoryStorage()
    this.#disks.set(id, disk)
    const random = this.#random
    let syncedAt = 0
    let isBusy = false
    const write = (apply: () => unknown, tear = () => random.chance(0.5) && apply()) => {
      if (isBusy) this.#problems.push('two calls of a storage overlap')
      const isEarly = this.#bug === 'early'
      const waitMs = random.between(0, this.#diskMs) * (random.chance(0.02) ? 10 : 1)
      syncedAt = Math.max(syncedAt, this.#world.now) + waitMs
      isBusy = !isEarly
      return new Promise<void>((resolve) => {
        if (isEarly) resolve()
        this.#world.at(syncedAt, () => {
          if (life.isOver) return
          if (!isEarly && this.#hasFaults && random.chance(0.004)) {
            tear()
            this.#crash(id)
            return
          }
          isBusy = false
          apply()
          resolve()
        })
      })
    }
    const unsynced = new Map<string, Uint8Array | null>()
    return {
      get: (key) => (unsynced.has(key) ? unsynced.get(key) : disk.get(key)),
      readLog: async (first) => (await disk.readLog(first)).slice(0, 3),
      set: (key, value) => {
        if (key === 'snapshot-0-0') this.counts.snapshots += 1
        const records = (state?: Uint8Array | null) =>
          state && `${decodeState(state).replayRecords}`
        const isRecording =
          key === 'state' && unsynced.has(key) && records(value) !== records(unsynced.get(key))
        unsynced.set(key, value)
        if (isRecording && this.#hasFaults && random.chance(0.05)) {
          this.counts.tornRecords += 1
          if (random.chance(0.5)) void disk.set(key, value)
          this.#crash(id)
          return new Promise(() => {})
        }
        return write(() => disk.set(key, value))
      },
      delete: (key) => {
        unsynced.set(key, null)
        return write(() => disk.delete(key))
      },
      appendLog: (index, bytes) => write(() => disk.appendLog(index, bytes)),
      deleteLog: (first, last) => {
        const tear = () => {
          for (let index = first; index <= last; index++) {
            if (random.chance(0.5)) void disk.deleteLog(index, index)
          }
        }
        return write(() => disk.deleteLog(first, last), tear)
      },
    }
  }
}
