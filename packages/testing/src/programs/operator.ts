/**
 * The operator of a run. It deletes keys, revokes leases, compacts the history and restarts all
 * servers. In some runs it also replaces the cluster, with the code of `kontiki restore` or of
 * `kontiki recover`.
 */
import { restorationOf } from '@kontiki/server/internal/commands/backup.js'
import { writeRecoveredState } from '@kontiki/server/internal/commands/recover.js'
import type { SnapshotStore } from 'kontiki/internal/ports'
import type { SnapshotPoint } from 'kontiki/internal/raft'
import { jsonCodec } from 'kontiki/internal/state-machine'
import type { SegmentedLog } from 'kontiki/internal/storage'
import { Store } from 'kontiki/internal/store-api'
import { RandomFaults } from '../sim/index.ts'
import { SimulatedConnection, SimulatedProgram } from '../simulated-program.ts'
import { taskName } from './intervals.ts'
import { electionName, isOutage, lockName } from './program.ts'
import type { Stage } from './stage.ts'
import { dataPrefix } from './watches.ts'

/** The date at which a run begins, for the tools that derive revisions from it. */
const startDateMs = Date.UTC(2026, 0, 1)

const prefixes = [`${lockName}/`, `${electionName}/`, `every/${taskName}/`, dataPrefix]

type Backup = SnapshotPoint & { readonly content: readonly Uint8Array[] }

export class Operator {
  readonly #stage: Stage
  readonly #connection: SimulatedConnection
  readonly #store: Store

  constructor(stage: Stage) {
    const { world, time } = stage
    this.#stage = stage
    this.#connection = new SimulatedConnection(SimulatedProgram.connect(world, time, 'operator'))
    this.#store = new Store(this.#connection, jsonCodec())
  }

  /** Changes the data from time to time, until the run settles. */
  async intervene(): Promise<void> {
    const stage = this.#stage
    for (;;) {
      await stage.sleep(stage.drawMs(100, 4000))
      if (stage.isSettling) return
      stage.history.isIntervening = true
      await this.#change().catch((error) => {
        if (!isOutage(error)) throw error
      })
      stage.history.isIntervening = false
    }
  }

  /** Lets the servers fail until the time of the run is over. Then all of them run. */
  async runServers(): Promise<void> {
    const stage = this.#stage
    const { world, random, options } = stage
    await stage.sleep(options.faultsFromMs)
    const quarterMs = (options.durationMs - options.faultsFromMs) / 4
    const hasFaults = random.chance(0.6)
    const run = async (): Promise<void> => {
      const faults = hasFaults ? new RandomFaults(world, options.pace) : null
      await stage.sleep(quarterMs)
      faults?.end()
      world.heal()
      for (const server of this.#stage.servers) {
        if (!server.isUp) server.start()
        if (server.isPaused) server.resume()
      }
    }
    await run()
    const backup = this.#backup()
    await run()
    await this.#stopAll()
    if (options.disaster === 'recover') await this.#recover()
    else if (options.disaster === 'restore' && backup !== null) await this.#restore(backup)
    else this.#startAll('all servers restarted')
    await run()
    await run()
  }

  end(): void {
    this.#connection.runtime.crash()
  }

  async #change(): Promise<void> {
    const stage = this.#stage
    const { random, history, marks } = stage
    const settings = { timeoutMs: Infinity }
    const used = prefixes.filter((prefix) => history.existing(prefix).length > 0)
    if (used.length === 0) return
    const prefix = random.pick(used)
    const lives = history.existing(prefix)
    const life = random.pick(lives)
    const kind = random.pick(['delete', 'delete', 'delete all', 'revoke', 'compact'] as const)
    stage.tell(`the operator: ${kind} (${life.key} of revision ${life.createRevision})`)
    if (kind === 'delete' && prefix !== dataPrefix) {
      marks.hit(`key of a ${life === lives[0] ? 'holder' : 'waiter'} deleted by the operator`)
    }
    if (kind === 'delete') await this.#store.delete(life.key, settings)
    else if (kind === 'delete all') await this.#store.delete({ prefix }, settings)
    else if (kind === 'compact') {
      const revision = history.changes.at(-1)?.revision ?? 1
      await this.#connection.propose({ kind: 'compact', revision }, settings)
    } else if (life.leaseId !== 0n) {
      const { leaseId } = life
      await this.#connection.propose({ kind: 'revokeLease', leaseId, term: null }, settings)
    }
  }

  /** Returns the latest snapshot of a running server; null if there is none. */
  #backup(): Backup | null {
    const snapshots = this.#stage.servers.find((server) => server.snapshots?.latest)?.snapshots
    return snapshots == null ? null : latestOf(snapshots)
  }

  async #stopAll(): Promise<void> {
    const stage = this.#stage
    const { servers } = stage
    stage.servers = []
    for (const server of servers) server.crash(stage.random.pick(['kill', 'power']))
    await stage.sleep(stage.drawMs(200, 2000))
    stage.servers = servers
  }

  #startAll(what: 'all servers restarted' | 'backup restored' | typeof recovered): void {
    const { world, marks, history } = this.#stage
    this.#stage.tell(what)
    marks.hit(what)
    if (what !== 'all servers restarted') world.forgetCluster()
    history.awaitsOldData = what !== 'all servers restarted'
    for (const server of this.#stage.servers) server.start()
  }

  async #restore({ lastIndex, lastTerm, content }: Backup): Promise<void> {
    const backup = { lastIndex, lastTerm, isStore: true, digest: Buffer.alloc(32) }
    const found = { ...backup, content: () => content }
    const { incarnation, write } = restorationOf(found, null, this.#dateMs)
    for (const server of this.#stage.servers) {
      server.wipe()
      server.writeRecord(await withLog(server.openLog(incarnation), (log) => write(log)))
    }
    this.#startAll('backup restored')
  }

  /** Only one directory is left. It may lack committed entries, and have uncommitted ones. */
  async #recover(): Promise<void> {
    const server = this.#stage.random.pick(this.#stage.servers)
    const old = await withLog(server.openLog(), async (log, { entries, currentTerm }) => {
      return { snapshot: latestOf(log.snapshots), entries, isStore: true, term: currentTerm + 1 }
    })
    server.wipe()
    const cluster = { serverId: server.id, address: server.address, bumpRevision: null }
    await withLog(server.openLog(), (log) => writeRecoveredState(log, old, cluster, this.#dateMs))
    server.writeRecord({ clusterId: 'recovered', founders: null })
    this.#stage.servers = [server]
    this.#startAll(recovered)
  }

  get #dateMs(): number {
    return startDateMs + Math.floor(this.#stage.now)
  }
}

/** Uses the log of a server that is down, and closes it. */
async function withLog<Result>(
  log: SegmentedLog,
  use: (log: SegmentedLog, stored: ReturnType<SegmentedLog['recover']>) => Promise<Result>,
): Promise<Result> {
  const result = await use(log, log.recover())
  await new Promise((resolve) => log.close(resolve))
  return result
}

const recovered = 'cluster recovered from one directory'

function latestOf(snapshots: SnapshotStore): Backup | null {
  if (snapshots.latest === null) return null
  const reader = snapshots.open()
  const content = Array.from(reader.readAll(), (piece) => piece.slice())
  reader.close()
  return { ...reader.snapshot, content }
}
