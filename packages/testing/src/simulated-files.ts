/**
 * The databases of one simulated server. SQLite needs real files, so they are in a temporary
 * directory. Their operations take no simulated time, but fail with the server's simulated disk.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { openSimulated, type Runtime } from '@kontiki/sqlite/internal'
import type { DefinedRunner, DiskState } from 'kontiki/internal/api/machines/index.js'
import { portOf } from 'kontiki/internal/api/open-server/index.js'
import type {
  DiskPort,
  Done,
  Runner,
  StoredCommands,
} from 'kontiki/internal/consensus/state-machine/index.js'
import type { CrashKind, SimHost } from './sim/index.ts'

/** The contents of files, by their paths below a directory. */
type DirectoryImage = ReadonlyMap<string, Uint8Array>

/** The directories to delete if the process ends with an open cluster. */
const temporaryDirectories = new Set<string>()

/** The free space that a batch of commands or a sync needs on the simulated disk. */
const pageBytes = 4096

export class SimulatedFiles {
  /** Resolves when the files of all ended processes are closed and deleted. */
  closed: Promise<unknown> = Promise.resolve()
  readonly #disk: SimHost['disk']
  /** The open databases. Null while the server is down: the files are then in `#writtenFiles`. */
  #openDatabases: { directory: string; states: DiskState[]; ending: AbortController } | null = null
  #writtenFiles: DirectoryImage = new Map()
  /** The files as of the last sync. */
  #durableFiles: DirectoryImage = new Map()

  constructor(disk: SimHost['disk']) {
    this.#disk = disk
  }

  /** Opens the databases of a state machine. After an exception, call `close`. */
  open(machine: Runner, runtime: Runtime, adapt = (port: DiskPort): DiskPort => port): void {
    const ending = new AbortController()
    const open = { directory: unpackImage(this.#writtenFiles), states: [] as DiskState[], ending }
    const process = { runtime, ended: ending.signal, helperMs: () => this.#disk.syncMs() }
    this.#openDatabases = open
    for (const [name, runner] of machine.diskRunners() as Map<string, DefinedRunner>) {
      const directory = join(open.directory, name || 'main')
      mkdirSync(directory, { recursive: true })
      const state = openSimulated(runner, directory, process)
      open.states.push(state)
      const port = adapt(this.#diskPortOf(state, runtime, ending.signal))
      runner.open(port, state.stored() as StoredCommands)
      runner.opened(state)
    }
  }

  /** Keeps the files as a crash leaves them. A power failure may undo all unsynced writes. */
  close(kind: CrashKind): void {
    if (this.#openDatabases === null) return
    const { directory, states, ending } = this.#openDatabases
    const isUndone = kind === 'power' && this.#disk.random.chance(0.5)
    this.#writtenFiles = isUndone ? this.#durableFiles : packImage(directory)
    this.#openDatabases = null
    ending.abort()
    const closings = [this.closed, ...states.map((state) => state.close())]
    this.closed = Promise.allSettled(closings).then(() => remove(directory))
  }

  /** Throws if a database detects that its files were deleted. */
  check(): void {
    for (const state of this.#openDatabases?.states ?? []) state.check?.()
  }

  /** Lets `action` modify the files, given their paths. The changes survive a power failure. */
  change<Result>(action: (paths: readonly string[]) => Result): Result {
    const directory = this.#openDatabases?.directory ?? unpackImage(this.#writtenFiles)
    const result = action(fileNamesIn(directory).map((name) => join(directory, name)))
    this.#writtenFiles = this.#durableFiles = packImage(directory)
    if (this.#openDatabases === null) remove(directory)
    return result
  }

  #diskPortOf(state: DiskState, runtime: Runtime, ended: AbortSignal): DiskPort {
    const disk = this.#disk
    // Delivers a result as an event of the simulated process, which may be paused or dead.
    const inProcess = <Value>(done: Done<Value>, isSync = false): Done<Value> => {
      return (end) => {
        if (ended.aborted || this.#openDatabases === null) return
        if (isSync && 'value' in end) this.#durableFiles = packImage(this.#openDatabases.directory)
        runtime.soon(() => done(end))
      }
    }
    const fails = (done: Done<never>): boolean => {
      const code = disk.lacksSpaceFor(pageBytes) ? 'ENOSPC' : disk.takeFailure() ? 'EIO' : null
      if (code !== null) done({ error: disk.error(code, 'in the database') })
      return code !== null
    }
    const port = portOf(state, async () => ended.throwIfAborted())
    return {
      ...port,
      apply: (batch, done) => fails(done) || port.apply(batch, inProcess(done)),
      query: (query, done) => port.query(query, inProcess(done)),
      sync: (index, done) => fails(done) || port.sync(index, inProcess(done, true)),
      snapshot: (done, isForMember, forgetThrough) =>
        port.snapshot(inProcess(done, true), isForMember, forgetThrough),
      restore: (chunks, done) => port.restore(chunks, inProcess(done, true)),
      stamp: () => {
        const seed = Uint8Array.from({ length: 16 }, () => disk.random.integer(0, 255))
        return { dateMs: runtime.wallClock(), seed }
      },
    }
  }
}

/** Lists the files, except those of shared memory, which SQLite rebuilds from its WAL. */
function fileNamesIn(directory: string): string[] {
  const names = readdirSync(directory).flatMap((folder) => {
    return readdirSync(join(directory, folder)).map((name) => join(folder, name))
  })
  return names.filter((name) => !name.endsWith('-shm')).sort()
}

function packImage(directory: string): DirectoryImage {
  return new Map(fileNamesIn(directory).map((name) => [name, readFileSync(join(directory, name))]))
}

function unpackImage(image: DirectoryImage): string {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-simulated-'))
  if (temporaryDirectories.add(directory).size === 1) process.on('exit', removeAll)
  for (const [name, bytes] of image) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), bytes)
  }
  return directory
}

function remove(directory: string): void {
  temporaryDirectories.delete(directory)
  if (temporaryDirectories.size === 0) process.off('exit', removeAll)
  try {
    rmSync(directory, { recursive: true, force: true })
  } catch {
    // Windows refuses to delete the files of a cluster that is still open.
  }
}

function removeAll(): void {
  for (const directory of temporaryDirectories) remove(directory)
}
