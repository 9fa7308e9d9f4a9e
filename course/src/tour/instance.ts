/** An instance of the tour's service, as a child process that can be killed and started again. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program, ProgramError } from '@kontiki/testing/internal/process/index.js'
import type { Report } from './service.ts'

const servicePath = fileURLToPath(new URL('./service.js', import.meta.url))

/** The lock and the job of a killed instance pass to another instance after this time. */
export const ttl = '3s'

interface InstanceEvents {
  reported(instance: Instance, report: Report): void
  /** Called if the process ends although the tour has not killed it. */
  died(instance: Instance, how: string): void
}

/** What is known of a running process. */
export interface Running {
  readonly program: Program
  readonly startedAt: number
  consoleUrl: string | null
  isLeader: boolean
  hasLock: boolean
  /** The id of the job that the instance is running. */
  job: string | null
}

export class Instance {
  readonly id: string
  /** Null while the instance is stopped. */
  running: Running | null = null
  /** The increments that the cluster has confirmed to all processes of this instance. */
  increments = 0
  readonly #command: readonly string[]
  readonly #events: InstanceEvents

  constructor(id: string, servers: string, folder: string, events: InstanceEvents) {
    this.id = id
    this.#command = [process.execPath, servicePath, id, servers, join(folder, id), ttl]
    this.#events = events
  }

  /** Resolves when the instance has opened its store. */
  start(): Promise<void> {
    // With a group of its own, the process does not receive the terminal's Ctrl-C.
    const program = new Program(this.#command, { hasGroup: true, hasChannel: true })
    const state = { consoleUrl: null, isLeader: false, hasLock: false, job: null }
    const running: Running = { program, startedAt: performance.now(), ...state }
    this.running = running
    return new Promise((resolve, reject) => {
      program.child.on('message', (report: Report) => {
        if (report.kind === 'counted') this.increments += 1
        if (this.running !== running) return
        note(running, report)
        if (report.kind === 'started') resolve()
        this.#events.reported(this, report)
      })
      void program.ended.then(({ stderr }) => {
        if (this.running === running) this.running = null
        // Node prints the stack and its own version after the message of an error.
        const how = /^\w*Error\b.*/m.exec(stderr)?.[0] ?? program.death ?? 'it was killed'
        if (running.consoleUrl === null)
          reject(new ProgramError(`${this.id} did not start: ${how}`))
        else if (program.death !== null) this.#events.died(this, how)
      })
    })
  }

  /** Ends the process with SIGKILL, so that it cannot release its lock or close its store. */
  async kill(): Promise<void> {
    await this.running?.program.kill()
  }
}

function note(running: Running, report: Report): void {
  if (report.kind === 'started') running.consoleUrl = report.consoleUrl
  if (report.kind === 'role') running.isLeader = report.isLeader
  if (report.kind === 'locked') running.hasLock = true
  if (report.kind === 'unlocked') running.hasLock = false
  if (report.kind === 'jobStarted') running.job = report.job
  if (report.kind === 'jobEnded') running.job = null
}
