/** The simulated folders of on-disk state machines, which the real repair code renames. */
import {
  MachineFolders,
  type MemberData,
  machinesFolder,
} from 'kontiki/internal/cluster/member/index.js'
import type { DiskPort, Runner } from 'kontiki/internal/consensus/state-machine/index.js'
import type { Schedule, SimDisk } from './disk.ts'

/** The callbacks through which one process opens and closes the files of a folder. */
interface FolderCallbacks<Files> {
  readonly machine: Runner
  readonly data: MemberData
  readonly schedule: Schedule
  open(files: Files, adapt: (port: DiskPort) => DiskPort): void
  close?(files: Files): void
  check(files: Files, isDeleted: boolean): void
  /** Called when the running process has closed its state machine's files for a repair. */
  suspended?(): void
  /** Called just before the process quarantines its state machine's files. */
  quarantining(): void
}

/** The folders of one server. They survive its restarts. */
export class SimFolders<Files> {
  readonly #disk: SimDisk
  readonly #createFiles: () => Files
  readonly #folders = new Map<string, Files>()

  constructor(disk: SimDisk, create: () => Files) {
    this.#disk = disk
    this.#createFiles = create
  }

  /** The files with which the next process starts. */
  get own(): Files {
    return this.#filesIn(machinesFolder)
  }

  get all(): Files[] {
    return [...this.#folders.values()]
  }

  /** Deletes the server's files. A running process still has them open. */
  lose(): void {
    this.#folders.set(machinesFolder, this.#createFiles())
  }

  /** Opens the files at once. Later operations take time, so a crash can occur between them. */
  open(user: FolderCallbacks<Files>): MachineFolders {
    let isRunning = false
    let opened: { readonly folder: string; readonly files: Files } | null = null
    const perform = (done: (error: Error | null) => void, action: () => void): void => {
      const finish = (): void => done(errorThrownBy(action))
      if (isRunning) user.schedule(this.#disk.syncMs(), finish)
      else finish()
    }
    const folders = new MachineFolders(
      {
        path: this.#disk.path,
        exists: (folder) => this.#folders.has(folder),
        lacks: (bytes) => this.#disk.lacksSpaceFor(bytes),
        open: (folder, adapt, done) =>
          perform(done, () => {
            if (isRunning && folder !== machinesFolder) user.suspended?.()
            opened = { folder, files: this.#filesIn(folder) }
            user.open(opened.files, adapt)
          }),
        close: (done) => {
          if (opened !== null) user.close?.(opened.files)
          opened = null
          done(null)
        },
        check: () => {
          if (opened) user.check(opened.files, opened.files !== this.#folders.get(opened.folder))
        },
        rename: (from, to, done) => {
          const rename = (): void => {
            if (this.#folders.has(to)) throw new Error(`ENOTEMPTY: the folder ${to} exists`)
            if (from === machinesFolder) user.quarantining()
            this.#folders.set(to, this.#filesIn(from)).delete(from)
          }
          perform(done, rename)
        },
        remove: (folder, done) => {
          if (this.#folders.has(folder)) perform(done, () => this.#folders.delete(folder))
          else done(null)
        },
      },
      user.machine,
      user.data.directory,
    )
    folders.open(user.data.damage !== null, true, (error) => {
      if (error !== null) throw error
    })
    isRunning = true
    return folders
  }

  #filesIn(folder: string): Files {
    if (!this.#folders.has(folder)) this.#folders.set(folder, this.#createFiles())
    return this.#folders.get(folder) as Files
  }
}

function errorThrownBy(action: () => void): Error | null {
  try {
    action()
    return null
  } catch (error) {
    return error as Error
  }
}
