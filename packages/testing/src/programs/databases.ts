/** Gives each server the files of its SQLite database, damages them, and lets it replace them. */
import { readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { basename } from 'node:path'
import type { MachineFiles } from 'kontiki/internal/member'
import { isDamage, runnerOf } from 'kontiki/internal/state-machine'
import type {
  ClusterProcess,
  CrashKind,
  FileDamage,
  GivenParts,
  Workload,
  WorldServer,
} from '../sim/index.ts'
import { SimulatedFiles } from '../simulated-files.ts'
import { background, ProcessRuntime } from '../simulated-program.ts'
import type { Stage } from './stage.ts'

const pageBytes = 4096

export class Databases implements Workload {
  readonly #stage: Stage
  /** For each server: its files, and the empty ones that stand in while it waits for a leader. */
  readonly #files: readonly { readonly own: SimulatedFiles; readonly standIn: SimulatedFiles }[]
  /** For each server: the number of the last process that has given up its files. */
  readonly #suspendedIn = new Map<WorldServer, number>()

  constructor(stage: Stage) {
    this.#stage = stage
    this.#files = stage.world.servers.map(({ disk }) => {
      return { own: new SimulatedFiles(disk), standIn: new SimulatedFiles(disk) }
    })
  }

  parts(server: WorldServer, parts: GivenParts, process: ClusterProcess): GivenParts {
    const { world, marks } = this.#stage
    const { own, standIn } = this.#filesOf(server)
    const machine = runnerOf(parts.plan.machine)
    const runtime = new ProcessRuntime(world, background, process)
    const open = (files: SimulatedFiles, isEmptied: boolean): void => {
      this.ended(server, 'kill')
      if (isEmptied) files.change(deleteAll)
      files.open(machine, runtime)
    }
    const reopen = (files: SimulatedFiles, done: (error: null) => void): void => {
      this.#suspendedIn.set(server, server.lives)
      if (files === own) marks.hit('damaged database replaced')
      machine.reset()
      open(files, true)
      if (files === own) this.#discarded(server)
      process.after(server.disk.syncMs(), () => done(null))
    }
    const openOwn = (): Error | null => {
      try {
        open(own, false)
        return null
      } catch (error) {
        if (!isDamage(error)) throw error
        open(standIn, true)
        return error as Error
      }
    }
    if (parts.data.damage !== null) open(standIn, true)
    let damage = parts.data.damage === null ? openOwn() : null
    const machineFiles: MachineFiles = {
      get damage() {
        return damage
      },
      check: () => own.check(),
      abandon: () => {
        own.isAbandoned = true
      },
      removeSetAside: () => {},
      suspend: (done) => reopen(standIn, done),
      replace: (done) => reopen(own, done),
      resume: (done) => {
        machine.reset()
        damage = openOwn()
        process.after(server.disk.syncMs(), () => done(null))
      },
    }
    return { ...parts, data: { ...parts.data, machineFiles } }
  }

  ended(server: WorldServer, kind: CrashKind): void {
    for (const files of Object.values(this.#filesOf(server))) files.close(kind)
  }

  /** A process replaces its files only once. */
  excuses(server: WorldServer, error: Error): boolean {
    return isDamage(error) && this.#suspendedIn.get(server) === server.lives
  }

  loseFiles(server: WorldServer): void {
    this.#filesOf(server).own.change(deleteAll)
    this.#discarded(server)
  }

  /** SQLite has no checksums of its pages, so a flipped bit is one that makes a page invalid. */
  damageDatabase(server: WorldServer, how: FileDamage): string {
    const { random } = this.#stage
    server.isDamaged = true
    return this.#filesOf(server).own.change((paths) => {
      const names = how === 'lost' ? /\d\.sqlite(-wal)?$/ : /\d\.sqlite$/
      const [path] = random.shuffle(paths.filter((one) => names.test(one)))
      if (path === undefined) return 'no file is damaged'
      this.#stage.marks.hit('file of a database damaged')
      server.databaseDamagedUntil = Infinity
      const bytes = readFileSync(path)
      const at = pageBytes * Math.floor((random.float() * bytes.length) / pageBytes)
      if (how === 'lost') rmSync(path)
      else if (how === 'cut') truncateSync(path, at)
      else if (how !== 'flipped') {
        writeFileSync(
          path,
          bytes.fill(how === 'zeroed' ? 0 : 0xa5, at, Math.min(at + pageBytes, bytes.length)),
        )
      } else
        writeFileSync(
          path,
          bytes.map((byte, i) => (i === at ? byte ^ 0x40 : byte)),
        )
      return `${basename(path)} is ${how}${how === 'lost' ? '' : ` at byte ${at}`}`
    })
  }

  /** Deletes the files of all servers, at the end of a run. */
  async close(): Promise<void> {
    for (const server of this.#stage.world.servers) this.ended(server, 'kill')
    for (const { own, standIn } of this.#files) await Promise.all([own.closed, standIn.closed])
  }

  #discarded(server: WorldServer): void {
    server.databaseDamagedUntil = Math.min(server.databaseDamagedUntil, this.#stage.now)
  }

  #filesOf({ place }: WorldServer) {
    return this.#files[place] as { own: SimulatedFiles; standIn: SimulatedFiles }
  }
}

function deleteAll(paths: readonly string[]): void {
  for (const path of paths) rmSync(path)
}
