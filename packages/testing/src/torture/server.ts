/**
 * One server of a torture run, through all its restarts. Its process is registered for cleanup
 * (warden.ts), its log is written to a file, and an unexpected exit is reported.
 */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import type { ServerStatus } from 'kontiki'
import type { Program, StartOptions, StoreProcesses } from '../process/index.ts'
import type { Warden } from './warden.ts'

export interface ServerPlan {
  /** A server program for Node, instead of `kontiki serve`. */
  readonly program: string | undefined
  readonly warden: Warden
  readonly report: (problem: string) => void
}

/**
 * A shell wrapper that starts a program only after a line of input. The line is sent once the pid
 * is registered for cleanup, so that killing this process never leaves a server running.
 */
const waitForInputWrapper = ['sh', '-c', 'read _ && exec "$@"', 'sh']

export class TortureServer {
  readonly id: string
  readonly dataDir: string
  /** The server's last status, or null if it did not answer the last request. */
  status: ServerStatus | null = null
  /** True if the server listens. It may be paused. */
  isUp = false
  isPaused = false
  readonly #processes: StoreProcesses
  readonly #options: StartOptions
  readonly #plan: ServerPlan
  #isKilled = false

  constructor(id: string, processes: StoreProcesses, options: StartOptions, plan: ServerPlan) {
    this.id = id
    this.dataDir = processes.dataDir(id)
    this.#processes = processes
    this.#plan = plan
    this.#options = {
      ...options,
      program: [...waitForInputWrapper, process.execPath, plan.program ?? kontikiPath],
      ...(plan.program !== undefined && { subcommand: [] }),
      // Keep this working directory, because the path of `--program` may be relative.
      cwd: process.cwd(),
      hasGroup: true,
      onLine: (line) => this.#appendToLog(line),
    }
  }

  get #program(): Program | undefined {
    return this.#processes.running.get(this.id)
  }

  /** True if the process exists. It may not listen yet. */
  get isRunning(): boolean {
    return this.#program?.isRunning === true
  }

  /** Starts the process. Resolves when the server listens, or is killed. */
  async start(): Promise<void> {
    const program = this.#processes.launch(this.id, this.#options)
    this.#isKilled = this.isPaused = false
    const { pid } = program.child
    if (pid !== undefined) this.#plan.warden.registerProcess(pid)
    program.type('start')
    void program.ended.then(() => {
      if (pid !== undefined) this.#plan.warden.unregisterProcess(pid)
      this.#appendToLog(`ended ${program.death ?? 'by order'}`)
      // If the server ends before it listens, the error below reports that.
      if (this.isUp && program.death !== null) {
        this.#plan.report(`server ${this.id} ended unexpectedly ${program.death}`)
      }
      this.isUp = false
    })
    try {
      await program.listens()
      this.isUp = program.isRunning
    } catch (error) {
      if (!this.#isKilled) throw error
    }
  }

  #appendToLog(line: string): void {
    const path = join(this.#processes.folder, `${this.id}.log`)
    appendFileSync(path, `${new Date().toISOString()} ${line}\n`)
  }

  /** Sends SIGKILL, so that only data already written to the operating system survives. */
  async kill(): Promise<void> {
    this.status = null
    this.#isKilled = true
    this.isUp = false
    await this.#program?.kill()
  }

  /** Sends SIGSTOP, which stops the process at any point of its work. */
  pause(): void {
    this.isPaused = true
    this.#program?.signal('SIGSTOP')
  }

  resume(): void {
    this.isPaused = false
    this.#program?.signal('SIGCONT')
  }
}
