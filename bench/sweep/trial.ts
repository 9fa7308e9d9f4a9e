/** One group on one system at one size: its directory, its programs and its times. */
import { equal } from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { makeDirectory } from '../load/group.mjs'
import { cpuTimesIn, descendantsOf, hasEnded } from '../service/resources.ts'

export interface TrialSettings {
  readonly isKontiki: boolean
  readonly members: number
  /** Where the ORMs are installed. The baseline uses the same ones. */
  readonly ormFolder: string
}

export interface Time {
  readonly ms: number
  /** Includes the time of all processes that the trial has started. */
  readonly cpuMs: number
}

/** The times of the rows that have succeeded, by name. */
export type Times = Record<string, Time>

/** The names of files in the trial's directory. */
export interface Redirections {
  readonly input?: string
  readonly output?: string
}

export class Trial implements TrialSettings {
  readonly isKontiki: boolean
  readonly members: number
  readonly ormFolder: string
  readonly directory = makeDirectory('sweep')
  readonly times: Times = {}
  readonly problems: string[] = []
  readonly #closers: (() => unknown)[] = []
  #fail: (error: Error) => void = () => {}

  constructor({ isKontiki, members, ormFolder }: TrialSettings) {
    this.isKontiki = isKontiki
    this.members = members
    this.ormFolder = ormFolder
  }

  /** Runs a group until it ends or one of its servers dies. Then closes all that it has opened. */
  async run(group: () => Promise<void>): Promise<void> {
    try {
      await new Promise((resolve, reject) => {
        this.#fail = reject
        group().then(resolve, reject)
      })
    } catch (error) {
      this.#noteProblem('setup or check', error)
    }
    for (const close of this.#closers.toReversed()) await close()
    rmSync(this.directory, { recursive: true, force: true })
  }

  /** Times a row. If it fails, the next rows still run. */
  async time(name: string, action: () => unknown): Promise<void> {
    const othersBefore = cpuMsOfDescendants()
    const [ownBefore, began] = [process.cpuUsage(), performance.now()]
    try {
      await action()
      const ms = performance.now() - began
      const { user, system } = process.cpuUsage(ownBefore)
      const cpuMs = (user + system) / 1000 + cpuMsOfDescendants() - othersBefore
      this.times[name] = { ms, cpuMs }
    } catch (error) {
      this.#noteProblem(name, error)
    }
  }

  #noteProblem(where: string, error: unknown): void {
    this.problems.push(`${where}: ${String(error).replace(/\s+/g, ' ').slice(0, 400)}`)
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  atEnd(close: () => unknown): void {
    this.#closers.push(close)
  }

  /** Starts a server, which must run until it is killed. */
  start(command: readonly string[], env: NodeJS.ProcessEnv = {}): Program {
    const program = new Program(command, { cwd: this.directory, env })
    this.atEnd(() => program.kill())
    void program.ended.then(() => {
      if (program.death !== null) this.#fail(new Error(`a server has ended ${program.death}`))
    })
    return program
  }

  /** Runs a command, which must succeed. Resolves with its output, unless that goes to a file. */
  async command(command: readonly string[], { input, output }: Redirections = {}): Promise<string> {
    const [program = '', ...words] = command
    const stdin = input === undefined ? 'ignore' : openSync(this.path(input), 'r')
    const stdout = output === undefined ? 'pipe' : openSync(this.path(output), 'w')
    const child = spawn(program, words, { cwd: this.directory, stdio: [stdin, stdout, 'pipe'] })
    for (const file of [stdin, stdout]) if (typeof file === 'number') closeSync(file)
    const [[status], printed, complaint] = await Promise.all([
      once(child, 'close'),
      child.stdout === null ? '' : text(child.stdout),
      text(child.stderr as Readable),
    ])
    equal(status, 0, complaint)
    return printed
  }
}

/** The CPU time of all descendants of this process, living or ended. */
function cpuMsOfDescendants(): number {
  let total = cpuTimesIn(readFileSync('/proc/self/stat', 'utf8')).endedChildrenMs
  for (const pid of descendantsOf(process.pid)) {
    try {
      const { ownMs, endedChildrenMs } = cpuTimesIn(readFileSync(`/proc/${pid}/stat`, 'utf8'))
      total += ownMs + endedChildrenMs
    } catch (error) {
      if (!hasEnded(error)) throw error
    }
  }
  return total
}
