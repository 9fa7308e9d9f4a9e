/**
 * Programs as child processes: their input and output, their signals and their end. The programs
 * end with this process. If this process is killed, only programs that watch their IPC channel end:
 * see {@link ProgramOptions.hasChannel}.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'

/** How long to wait for a program. On a busy host, the start of Node alone takes seconds. */
const waitTimeoutMs = 60_000

/** Maximum number of stored characters of each output. The beginning of a longer one is dropped. */
const outputCharsMax = 16 * 1024 * 1024

/** A program could not be started, or did not do what was expected. The message is for users. */
export class ProgramError extends Error {
  readonly code = 'PROGRAM'
  override readonly name = 'ProgramError'
}

export interface ProgramOptions {
  /** The name in error messages. Default: the path of the program. */
  readonly name?: string
  readonly cwd?: string
  /** Changes to the environment. The value `undefined` removes a variable. */
  readonly env?: NodeJS.ProcessEnv
  /**
   * Gives the program its own process group. Ctrl-C then reaches only this process, which must stop
   * the program, and signals reach the programs that it has started too.
   */
  readonly hasGroup?: boolean
  /** Opens an IPC channel to the program. `raftserver` exits when the channel closes. */
  readonly hasChannel?: boolean
  /** Called with each line of standard error. */
  readonly onLine?: (line: string) => void
}

/** How a program ended, and its output. */
export interface Ended {
  readonly status: number | null
  readonly signal: NodeJS.Signals | null
  readonly stdout: string
  readonly stderr: string
}

const runningPrograms = new Set<Program>()

/** Kills all programs that this process has started. */
export function killPrograms(): void {
  for (const program of runningPrograms) program.signal('SIGKILL')
}

process.on('exit', killPrograms)

/** A running program. */
export class Program {
  readonly name: string
  readonly child: ChildProcess
  stdout = ''
  stderr = ''
  /** Resolves when the program has ended and all its output has been read. */
  readonly ended: Promise<Ended>
  #exitResult: Ended | null = null
  #isKilled = false
  readonly #hasProcessGroup: boolean
  readonly #waiters = new Set<() => void>()

  constructor([path = '', ...args]: readonly string[], options: ProgramOptions = {}) {
    const { name = path, cwd, env, hasGroup = false, hasChannel = false, onLine } = options
    this.name = name
    this.#hasProcessGroup = hasGroup
    this.child = spawn(path, args, {
      cwd,
      // `node --watch` sets this variable, which makes Node send its own IPC messages.
      env: { ...process.env, WATCH_REPORT_DEPENDENCIES: undefined, ...env },
      // Windows has no process groups, and would let a detached program outlive this process.
      detached: hasGroup && process.platform !== 'win32',
      stdio: ['pipe', 'pipe', 'pipe', ...(hasChannel ? (['ipc'] as const) : [])],
    })
    runningPrograms.add(this)
    // Ignore write errors: they mean that the program has exited, which `ended` reports.
    this.child.stdin?.on('error', () => {})
    for (const output of ['stdout', 'stderr'] as const) {
      this.child[output]?.setEncoding('utf8').on('data', (text: string) => {
        this[output] = (this[output] + text).slice(-outputCharsMax)
        this.#notifyWaiters()
      })
    }
    if (onLine !== undefined && this.child.stderr !== null) {
      createInterface(this.child.stderr).on('line', onLine)
    }
    this.ended = this.#waitForExit()
  }

  async #waitForExit(): Promise<Ended> {
    const { child } = this
    // Wait for the streams: the child emits no 'close' if this process closed the IPC channel.
    const outputs = [child.stdout, child.stderr].filter((stream) => stream !== null)
    const closings = outputs.map((stream) => once(stream, 'close'))
    const [status, signal] = await new Promise<[number | null, NodeJS.Signals | null]>((end) => {
      child.once('exit', (status, signal) => end([status, signal]))
      child.once('error', (error: NodeJS.ErrnoException) => {
        this.stderr += `${error.message}\n`
        end([error.errno ?? null, null])
      })
    })
    await Promise.all(closings)
    // Kills the processes that the program has left running in its process group.
    this.signal('SIGKILL')
    runningPrograms.delete(this)
    this.#exitResult = { status, signal, stdout: this.stdout, stderr: this.stderr }
    this.#notifyWaiters()
    return this.#exitResult
  }

  get isRunning(): boolean {
    return this.#exitResult === null
  }

  /** The exit status or signal, with the last error line; null if running or killed by `kill`. */
  get death(): string | null {
    if (this.#exitResult === null || this.#isKilled) return null
    const { status, signal } = this.#exitResult
    const how = signal === null ? `with status ${status}` : `by ${signal}`
    // After SIGKILL, the last line of standard error does not explain the exit.
    return this.lastErrorLine === '' || signal === 'SIGKILL' ? how : `${how}: ${this.lastErrorLine}`
  }

  /** The lines on standard error. */
  get errors(): string[] {
    return this.stderr.split('\n').slice(0, -1)
  }

  /** The last line on standard error, without the program's name. It often explains an exit. */
  get lastErrorLine(): string {
    const line = this.stderr.trimEnd().split('\n').at(-1) ?? ''
    return line.replace(/^(raftserver|raftclient|kontiki( \w+)?): /, '')
  }

  /** Writes lines to standard input. */
  type(...lines: readonly string[]): void {
    this.child.stdin?.write(lines.map((line) => `${line}\n`).join(''))
  }

  /**
   * Calls `look` after each output until it returns a value, and resolves to that value. Rejects if
   * the program ends first, or after `timeoutMs`.
   */
  find<Found>(
    what: string,
    look: () => Found | null | undefined,
    timeoutMs: number = waitTimeoutMs,
  ): Promise<Found> {
    return new Promise((resolve, reject) => {
      const fail = (how: string): void => {
        const words = this.lastErrorLine === '' ? '' : `: ${this.lastErrorLine}`
        reject(new ProgramError(`${this.name} ${how}, without ${what}${words}`))
      }
      const timer = setTimeout(() => fail(`runs for ${timeoutMs / 1000} s`), timeoutMs)
      // `check` stays registered after a timeout, so that no later call receives the late output.
      const check = (): void => {
        const found = look() ?? null
        if (found === null && this.isRunning) return
        clearTimeout(timer)
        this.#waiters.delete(check)
        if (found === null) fail('has ended')
        else resolve(found)
      }
      this.#waiters.add(check)
      check()
    })
  }

  #notifyWaiters(): void {
    for (const check of this.#waiters) check()
  }

  /** Resolves to the first line on standard error that matches. */
  says(line: RegExp): Promise<string> {
    return this.find(`the line ${line}`, () => this.errors.find((text) => line.test(text)))
  }

  /** Resolves to the first match in standard output. */
  shows(text: RegExp): Promise<RegExpExecArray> {
    return this.find(`the output ${text}`, () => text.exec(this.stdout))
  }

  /** Resolves when the server logs that it listens. Otherwise kills the server and rejects. */
  async listens(): Promise<void> {
    try {
      await this.says(/\blistening on /)
    } catch {
      const reason = this.isRunning
        ? `it takes more than ${waitTimeoutMs / 1000} s`
        : this.lastErrorLine
      await this.kill()
      throw new ProgramError(`${this.name} did not start: ${reason || 'it ended'}`)
    }
  }

  /** Sends a signal to the program, or to its group. */
  signal(signal: NodeJS.Signals): void {
    const { pid } = this.child
    if (pid === undefined || !this.isRunning) return
    try {
      if (this.#hasProcessGroup) process.kill(-pid, signal)
      else this.child.kill(signal)
    } catch {
      // The process group does not exist: the program has just ended, or this is Windows.
      this.child.kill(signal)
    }
  }

  /** Kills the program with SIGKILL. Resolves when it has ended. */
  kill(): Promise<Ended> {
    this.#isKilled ||= this.isRunning
    this.signal('SIGKILL')
    return this.ended
  }

  /** Waits until the program has ended. Kills it after `timeoutMs`. */
  async end(timeoutMs: number = waitTimeoutMs): Promise<Ended> {
    const timer = setTimeout(() => this.kill(), timeoutMs)
    try {
      return await this.ended
    } finally {
      clearTimeout(timer)
    }
  }
}
