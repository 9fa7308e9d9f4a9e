/** Manages the SQLite files of each simulated server: opens them, and injects damage. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { basename } from 'node:path'
import { runnerOf } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  type ClusterProcess,
  type CrashKind,
  type FileDamage,
  type GivenParts,
  SimFolders,
  type Workload,
  type WorldServer,
} from '../sim/index.ts'
import { SimulatedFiles } from '../simulated-files.ts'
import { ProcessRuntime, untrackedWaits } from '../simulated-program.ts'
import type { Stage } from './stage.ts'

const pageBytes = 4096

export class Databases implements Workload {
  readonly #stage: Stage
  readonly #folders: readonly SimFolders<SimulatedFiles>[]
  /** The database files of every folder of the run, including folders that were deleted. */
  readonly #allFiles: SimulatedFiles[] = []
  /** The servers that have yet to discard a damaged database. */
  readonly #damaged = new Set<WorldServer>()

  constructor(stage: Stage) {
    this.#stage = stage
    this.#folders = stage.world.servers.map(({ disk }) => {
      return new SimFolders(disk, () => {
        const files = new SimulatedFiles(disk)
        this.#allFiles.push(files)
        return files
      })
    })
  }

  parts(server: WorldServer, parts: GivenParts, process: ClusterProcess): GivenParts {
    const machine = runnerOf(parts.plan.machine)
    const runtime = new ProcessRuntime(this.#stage.world, untrackedWaits, process)
    const suspended = (): void => this.#stage.world.faults.addOutage(server.name, 'machineRepair')
    this.ended(server, 'kill')
    const machineFiles = this.#filesOf(server).open({
      machine,
      data: parts.data,
      schedule: (delayMs, callback) => process.after(delayMs, callback),
      open: (files, adapt) => files.open(machine, runtime, adapt),
      close: (files) => files.close('kill'),
      check: (files) => files.check(),
      suspended,
      quarantining: () => {
        suspended()
        this.#stage.marks.hit('damaged database replaced')
        this.#damaged.delete(server)
      },
    })
    return { ...parts, data: { ...parts.data, machineFiles } }
  }

  ended(server: WorldServer, kind: CrashKind): void {
    for (const files of this.#filesOf(server).all) files.close(kind)
  }

  loseFiles(server: WorldServer): void {
    this.#filesOf(server).own.change(deleteAll)
    this.#damaged.delete(server)
  }

  /** Damages a database file. A flipped bit must break a page's format: SQLite has no checksums. */
  damageDatabase(server: WorldServer, how: FileDamage): string {
    const { random, world } = this.#stage
    server.recordDamage()
    return this.#filesOf(server).own.change((paths) => {
      const names = how === 'lost' ? /\d\.sqlite(-wal)?$/ : /\d\.sqlite$/
      const [path] = random.shuffle(paths.filter((one) => names.test(one)))
      if (path === undefined) return 'no file is damaged'
      this.#stage.marks.hit('file of a database damaged')
      this.#damaged.add(server)
      world.faults.addDamage(server.name, 'damagedDatabase', () => this.#damaged.has(server))
      const bytes = readFileSync(path)
      const at = pageBytes * Math.floor((random.float() * bytes.length) / pageBytes)
      if (how === 'flipped') bytes[at] = Number(bytes[at]) ^ 0x40
      else bytes.subarray(at, at + pageBytes).fill(how === 'zeroed' ? 0 : 0xa5)
      if (how === 'lost') rmSync(path)
      else writeFileSync(path, how === 'cut' ? bytes.subarray(0, at) : bytes)
      return `${basename(path)} is ${how}${how === 'lost' ? '' : ` at byte ${at}`}`
    })
  }

  /** Deletes the files of all servers, at the end of a run. */
  async close(): Promise<void> {
    for (const server of this.#stage.world.servers) this.ended(server, 'kill')
    await Promise.all(this.#allFiles.map(({ closed }) => closed))
  }

  #filesOf({ place }: WorldServer): SimFolders<SimulatedFiles> {
    return this.#folders[place] as SimFolders<SimulatedFiles>
  }
}

function deleteAll(paths: readonly string[]): void {
  for (const path of paths) rmSync(path)
}
