/**
 * The operator of a run. It deletes keys, revokes leases, compacts the history, and fills a small
 * quota. After the faults of some runs it replaces the cluster, with the code of `kontiki restore`
 * or of `kontiki recover`.
 */
import { restorationOf } from '@kontiki/server/internal/commands/backup.js'
import { writeRecoveredState } from '@kontiki/server/internal/commands/recover.js'
import type { SnapshotStore } from 'kontiki/internal/consensus/ports/index.js'
import type { SnapshotPoint } from 'kontiki/internal/consensus/raft/index.js'
import { jsonCodec } from 'kontiki/internal/consensus/state-machine/index.js'
import type { SegmentedLog } from 'kontiki/internal/consensus/storage/index.js'
import { Store } from 'kontiki/internal/store/open-store/index.js'
import type { Script, Workload, WorldServer } from '../sim/index.ts'
import { DirectoryTools, Operator } from '../sim/index.ts'
import type { SimulatedConnection } from '../simulated-program.ts'
import { taskName } from './intervals.ts'
import { prefixOf } from './jobs.ts'
import { tolerate } from './outages.ts'
import { electionName, lockName } from './program.ts'
import type { Stage } from './stage.ts'
import { dataPrefix } from './watches.ts'

/** The simulated wall-clock time at the start. `restore` and `recover` derive revisions from it. */
const startDateMs = Date.UTC(2026, 0, 1)

const targetPrefixes = [
  `${lockName}/`,
  `${electionName}/`,
  `every/${taskName}/`,
  dataPrefix,
  prefixOf('workers'),
]

const fillerPrefix = 'ballast/'

type Backup = SnapshotPoint & { readonly content: readonly Uint8Array[] }

export class OperatorActions implements Workload {
  readonly #stage: Stage
  #backup: Backup | null = null

  constructor(stage: Stage) {
    this.#stage = stage
  }

  begin(): void {
    const { smallQuotaBytes } = this.#stage.options
    this.#stage.spawn(this.#actPeriodically())
    if (smallQuotaBytes !== null) this.#stage.spawn(this.#fillQuotaSometimes(smallQuotaBytes))
  }

  /** When the faults end, saves a running server's latest snapshot as the backup to restore. */
  heal(): void {
    const { world, options } = this.#stage
    if (options.disaster !== 'restore') return
    for (const { running, name } of world.servers) {
      if (running !== null && !world.faults.mayHaveLostData(name))
        this.#backup ??= latestSnapshot(running.parts.data.snapshots)
    }
  }

  *afterRecovery(): Script {
    const stage = this.#stage
    const { world, random, options } = stage
    const backup = this.#backup
    if (backup === null && options.disaster !== 'recover') return
    const { wanted } = world.workload(Operator) as Operator
    const left = random.pick(world.servers)
    left.lagMs = stage.drawMs(0, 1000)
    yield* world.wait(stage.drawMs(0, 2000))
    left.lagMs = 0
    // Turn off the Raft checkers: their records do not apply to the new cluster.
    world.checkers = null
    world.faults.addOutage('cluster', 'restore', () => stage.history.generation === 0)
    wanted.clear()
    for (const server of world.servers) server.crash(random.pick(['kill', 'power']))
    yield* stage.finish('the tool', backup ? this.#restoreBackup(backup) : this.#recoverFrom(left))
    yield* world.wait(stage.drawMs(200, 2000))
    const what = backup === null ? 'cluster recovered from one directory' : 'backup restored'
    stage.trace(what)
    stage.marks.hit(what)
    stage.history.awaitsRestoredData = true
    for (const { id } of backup === null ? [left] : world.servers) wanted.add(id)
    for (const server of world.deployment.members) server.start()
    yield* world.wait(stage.drawMs(2000, 5000))
  }

  /** Deletes keys, revokes leases or compacts at random times, until the run settles. */
  async #actPeriodically(): Promise<void> {
    const stage = this.#stage
    await stage.usersCreated
    const connection = stage.connect('admin', 'root')
    for (;;) {
      await stage.sleep(stage.drawMs(100, 4000))
      if (stage.isSettling) return
      let isActing = true
      stage.world.faults.addOutage('operator', 'acts', () => isActing)
      const change = this.#makeRandomChange(connection).catch((error) => {
        // The lease can end before its revocation arrives.
        if (error.code !== 'leaseNotFound') throw error
      })
      await tolerate(stage, 'admin', change)
      isActing = false
    }
  }

  /** Briefly fills the quota. Keeps deleting the filler, as a restore can bring it back. */
  async #fillQuotaSometimes(quotaBytes: number): Promise<void> {
    const stage = this.#stage
    const store = new Store(stage.connect('filler', 'root'), jsonCodec())
    const fill = async (): Promise<void> => {
      stage.trace('the operator fills the store')
      for (let at = 0; at < 20; at++)
        await store.put(fillerPrefix + at, 'x'.repeat(quotaBytes / 16))
    }
    for (;;) {
      await stage.sleep(stage.drawMs(1000, 8000))
      if (!stage.world.isHealed) {
        await tolerate(stage, 'filler', fill())
        const isFull = (): boolean => stage.history.get(`${fillerPrefix}0`) !== undefined
        stage.world.faults.addOutage('cluster', 'full store', isFull)
        await stage.sleep(stage.drawMs(0, 5000))
      }
      await tolerate(stage, 'filler', store.delete({ prefix: fillerPrefix }))
    }
  }

  async #makeRandomChange(connection: SimulatedConnection): Promise<void> {
    const store = new Store(connection, jsonCodec())
    const stage = this.#stage
    const { random, history, marks } = stage
    const settings = { timeoutMs: Infinity }
    const used = targetPrefixes.filter((prefix) => history.existing(prefix).length > 0)
    if (used.length === 0) return
    const prefix = random.pick(used)
    const lives = history.existing(prefix)
    const life = random.pick(lives)
    const kind = random.pick(['delete', 'delete', 'delete all', 'revoke', 'compact'] as const)
    stage.trace(`the operator: ${kind} (${life.key} of revision ${life.createRevision})`)
    if (kind === 'delete' && prefix !== dataPrefix) {
      marks.hit(`key of a ${life === lives[0] ? 'holder' : 'waiter'} deleted by the operator`)
    }
    if (kind === 'delete') await store.delete(life.key, settings)
    else if (kind === 'delete all') await store.delete({ prefix }, { ...settings, internal: true })
    else if (kind === 'compact') {
      const revision = history.changes.at(-1)?.revision ?? 1
      await connection.propose({ kind: 'compact', revision }, settings)
    } else if (life.leaseId !== 0n) {
      const { leaseId } = life
      await connection.propose({ kind: 'revokeLease', leaseId, term: null }, settings)
    }
  }

  async #restoreBackup({ lastIndex, lastTerm, content }: Backup): Promise<void> {
    const backup = { lastIndex, lastTerm, isStore: true, digest: Buffer.alloc(32) }
    const found = { ...backup, content: () => content }
    const { incarnation, write } = restorationOf(found, null, this.#dateMs)
    for (const server of this.#stage.world.servers) {
      const tools = this.#directoryToolsOf(server)
      server.disk.wipe()
      tools.writeRecord(await withRecoveredLog(tools.openLog(incarnation), (log) => write(log)))
    }
  }

  /** Recovers from one directory, which may lack committed entries or have uncommitted ones. */
  async #recoverFrom(server: WorldServer): Promise<void> {
    const tools = this.#directoryToolsOf(server)
    const old = await withRecoveredLog(tools.openLog(), async (log, { entries, currentTerm }) => {
      const snapshot = latestSnapshot(log.snapshots)
      return { snapshot, entries, isStore: true, term: currentTerm + 1 }
    })
    server.disk.wipe()
    const cluster = { serverId: server.id, address: server.address, bumpRevision: null }
    await withRecoveredLog(tools.openLog(), (log) =>
      writeRecoveredState(log, old, cluster, this.#dateMs),
    )
    tools.writeRecord({ clusterId: 'recovered', founders: null })
  }

  #directoryToolsOf(server: WorldServer): DirectoryTools {
    return new DirectoryTools(server, this.#stage.random, this.#stage.options.segmentBytes)
  }

  get #dateMs(): number {
    return startDateMs + Math.floor(this.#stage.now)
  }
}

/** Recovers the log of a stopped server, passes it to `use`, and closes it. */
async function withRecoveredLog<Result>(
  log: SegmentedLog,
  use: (log: SegmentedLog, stored: ReturnType<SegmentedLog['recover']>) => Promise<Result>,
): Promise<Result> {
  const result = await use(log, log.recover())
  await new Promise((resolve) => log.close(resolve))
  return result
}

function latestSnapshot(snapshots: SnapshotStore): Backup | null {
  if (snapshots.latest === null) return null
  const reader = snapshots.open()
  const content = Array.from(reader.readAll(), (piece) => piece.slice())
  reader.close()
  return { ...reader.snapshot, content }
}
