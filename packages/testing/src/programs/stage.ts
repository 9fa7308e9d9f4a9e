/** What the parts of a run share: its options, the cluster, the history, and the first failure. */
import { Random } from 'kontiki/internal/base/random.js'
import { ownClientOptions, replicaOptions } from 'kontiki/internal/library'
import type { Milliseconds, ServerId } from 'kontiki/internal/raft'
import type { FeatureStatus } from 'kontiki/internal/state-machine'
import { firstFeatures, StoreMachine } from 'kontiki/internal/store'
import { storeServerSettings } from 'kontiki/internal/store-api'
import {
  type Broken,
  type Failure,
  type Marks,
  type Overrides,
  TestCluster,
  type TestServer,
} from '../sim/index.ts'
import { SimulatedTime } from '../simulated-time.ts'
import { History, RecordedStore } from './history.ts'

export const activityNames = [
  'lock',
  'election',
  'every',
  'lease',
  'watch',
  'observe',
  'keys',
] as const

export type ActivityName = (typeof activityNames)[number]

export interface StageOptions {
  readonly servers: number
  /** The factor of all times. Slow runs reach outages of minutes with as few events as others. */
  readonly pace: number
  /** Whether servers and clients have the default settings of the store. */
  readonly hasDefaults: boolean
  readonly durationMs: Milliseconds
  /** Before this time, programs only start and close, and the operator only deletes. */
  readonly faultsFromMs: Milliseconds
  readonly isLossy: boolean
  readonly timeoutMs: Milliseconds
  readonly historyMs: Milliseconds
  readonly activities: readonly ActivityName[]
  /** Before this time, the programs work as with members of an earlier release. */
  readonly featuresFromMs: Milliseconds
  readonly disaster: 'restore' | 'recover' | null
}

function drawOptions(random: Random, { servers, safetyMs }: Overrides): StageOptions {
  const pace = random.pick([1, 1, 1, 10])
  const durationMs = safetyMs * pace
  const calmShare = random.pick([0, 0, 0.3, 0.3, 0.6])
  return {
    servers: servers ?? random.pick([1, 3, 3, 3, 3, 5]),
    pace,
    hasDefaults: pace === 1 && random.chance(0.6),
    durationMs,
    faultsFromMs: calmShare * durationMs,
    isLossy: calmShare === 0 && random.chance(0.5),
    timeoutMs: random.pick([1000, 5000, 60_000]) * pace,
    historyMs: random.pick([1000, 3000, 300_000]) * pace,
    activities: random.shuffle(activityNames).slice(0, random.integer(1, 3)),
    disaster: random.pick(['restore', 'recover', null, null]),
    featuresFromMs: random.pick([0, 0, 0, 0.5]) * durationMs,
  }
}

/** Returns the settings that differ from the defaults of the store. */
function drawSettings(random: Random, { hasDefaults, pace }: StageOptions) {
  // With the default, the short log of a run would never be trimmed.
  const trailingEntriesMax = random.pick([16, 1000])
  if (hasDefaults) return { raft: { trailingEntriesMax }, client: {} }
  const raft = {
    trailingEntriesMax,
    electionTimeoutMinMs: 200 * pace,
    electionTimeoutMaxMs: 400 * pace,
    adaptiveTimeoutMaxMs: random.pick([5000 * pace, null]),
    heartbeatIntervalMs: 100 * pace,
    announceDelayMs: random.pick([0, 5]),
    campaignsEarly: random.chance(0.5),
    applyEntriesMax: random.pick([2, 4096]),
    appendEntriesBytesMax: random.pick([256, 65_536]),
  }
  const backoff = { backoffFirstMs: 100 * pace, backoffMostMs: 500 * pace }
  return { raft, client: { attemptTimeoutMs: 500 * pace, ...backoff } }
}

export class Stage {
  readonly options: StageOptions
  readonly random: Random
  readonly marks: Marks
  /** One line for each event. */
  readonly told: string[] = []
  readonly world: TestCluster
  readonly time: SimulatedTime = new SimulatedTime(() => this.#step())
  readonly history: History = new History(() => this.world.now)
  /** The latest state machine of each server. */
  readonly machines: Map<ServerId, StoreMachine> = new Map()
  /** The servers that should run: none during a shutdown, and one after a recovery. */
  servers: readonly TestServer[]
  /** True at the end of the run: there are no more faults, and programs change no more data. */
  isSettling = false
  failure: Failure | null = null
  /** Resolves at the first failure. */
  readonly failed: Promise<void>
  #onFailure = (): void => {}

  constructor(seed: number, overrides: Overrides, marks: Marks) {
    this.random = new Random(`programs ${seed}`)
    this.options = drawOptions(this.random, overrides)
    this.marks = marks
    this.failed = new Promise((resolve) => {
      this.#onFailure = resolve
    })
    this.told.push(`options: ${JSON.stringify(this.options)}`)
    const { servers, isLossy, timeoutMs } = this.options
    const snapshots = { logEntriesMax: this.random.pick([48, 400]) }
    const { raft, client } = drawSettings(this.random, this.options)
    this.world = new TestCluster({
      seed,
      servers,
      ...replicaOptions({ ...storeServerSettings({ raft }), snapshots }),
      client: ownClientOptions({ timeoutMs, ...client }),
      snapshotEveryEntries: Infinity,
      isLossy,
      makeMachine: (id) => {
        const machine = new RecordedStore(this.history)
        this.machines.set(id, machine)
        return machine
      },
      anotherMachine: () => new StoreMachine(),
      trace: (line) => this.told.push(line),
    })
    this.servers = this.world.servers
  }

  get now(): Milliseconds {
    return this.world.now
  }

  /** True until the faults begin. */
  get isCalm(): boolean {
    return this.now < this.options.faultsFromMs
  }

  /** Draws a time, at the pace of the run. */
  drawMs(low: Milliseconds, high: Milliseconds): Milliseconds {
    return this.random.between(low, high) * this.options.pace
  }

  /** Resolves after some time, whatever happens to any process. */
  sleep(ms: Milliseconds): Promise<void> {
    return new Promise((resolve) => {
      this.world.later(ms, () => {
        this.time.interrupt()
        resolve()
      })
    })
  }

  tell(line: string): void {
    if (this.failure === null) this.world.told(line)
  }

  fail(broken: Broken, detail: string, stack: string | null = null): void {
    this.failure ??= { broken, detail, atMs: this.now, stack }
    this.time.interrupt()
    this.#onFailure()
  }

  /** Runs a task in the background. The run fails if it rejects. */
  spawn(task: Promise<unknown>): void {
    task.catch((error: Error) => this.fail('promises are kept', String(error), error.stack))
  }

  /** Until `featuresFromMs`, a server has a worker of an earlier release, without new features. */
  addOldWorker({ running }: TestServer): void {
    const limit = (own: FeatureStatus): FeatureStatus => {
      return this.now < this.options.featuresFromMs ? { ...own, known: firstFeatures } : own
    }
    if (running !== null) running.host.workers = { hasSuccessor: false, limit, close: () => {} }
  }

  #step(): void {
    this.world.step()
    const { failure } = this.world
    if (failure === null) return
    const { problem, cause } = failure
    if (cause === null) this.fail('one outcome on all servers', problem)
    else this.fail('a server stops only for a reason', `${cause.name}: ${problem}`, cause.stack)
  }
}
