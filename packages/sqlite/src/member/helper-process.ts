/** One helper process, as its server sees it. helper-main.ts is the other side. */
import { type ChildProcess, type ForkOptions, fork } from 'node:child_process'
import { parse } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { onAbort } from 'kontiki/internal/api/calls/index.js'
import { warnOnce } from 'kontiki/internal/api/settings/index.js'
import { hasCode } from 'kontiki/internal/cluster/disk/index.js'
import type { Reply } from './helper-jobs.ts'
import type { HelperMessage, JobMessage } from './helper-main.ts'
import { defaultQueryMemoryBytesMax, memoryLimitNotice, memoryLimitReply } from './query-memory.ts'

/** The error codes for a temporary lack of descriptors, processes or memory. */
const shortageCodes = ['EMFILE', 'ENFILE', 'EAGAIN', 'ENOMEM']
/** Node ends with these signals if it cannot get its threads or its memory. */
const shortageSignals = ['SIGABRT', 'SIGTRAP', 'SIGKILL']
const retryPauseMsMax = 1000
/** The time limit for a helper's start, since Node can hang if it cannot get its threads. */
const startTimeoutMs = 30_000

export class HelperProcess {
  /** Resolves when no process runs any more, and none will be started. */
  readonly ended: Promise<void>
  /** Resolves when the process is ready for jobs, or has failed to start. */
  readonly started: Promise<void>
  #onStarted = (): void => {}
  #child: ChildProcess | null = null
  #isReady = false
  #jobCount = 0
  /** The jobs without a reply, by their numbers. */
  readonly #jobs = new Map<number, { job: unknown[]; end(reply: Reply | Error): void }>()
  readonly #killed = new AbortController()
  #failure: Error | null = null
  readonly #queryMemoryBytesMax: number
  #hasExceededMemory = false

  constructor(
    program: URL,
    args: readonly string[],
    queryMemoryBytesMax: number = defaultQueryMemoryBytesMax,
  ) {
    this.#queryMemoryBytesMax = queryMemoryBytesMax
    this.started = new Promise((resolve) => {
      this.#onStarted = resolve
    })
    this.ended = this.#startWithRetries(fileURLToPath(program), args)
  }

  get isUsable(): boolean {
    return this.#failure === null && !this.#killed.signal.aborted
  }

  /** Runs a job, which `signal` aborts. If the process ends, rejects with its signal as `code`. */
  run(job: unknown[], signal?: AbortSignal): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== null) throw this.#failure
      const number = ++this.#jobCount
      const forget = onAbort(signal, () => {
        reject(signal?.reason)
        if (this.#isReady) void this.kill()
        else this.#jobs.delete(number)
      })
      const end = (reply: Reply | Error): void => {
        forget()
        this.#jobs.delete(number)
        if (reply instanceof Error) reject(reply)
        else resolve(reply)
      }
      this.#jobs.set(number, { job, end })
      if (this.#isReady) this.#send(number, job)
    })
  }

  kill(): Promise<void> {
    this.#killed.abort()
    this.#child?.kill('SIGKILL')
    return this.ended
  }

  /** Starts the process, and retries while resources are short. Jobs wait until it is ready. */
  async #startWithRetries(program: string, args: readonly string[]): Promise<void> {
    const { signal } = this.#killed
    let failure = helperEndedError(null, 'SIGKILL')
    for (let pauseMs = 50; !signal.aborted; pauseMs = Math.min(2 * pauseMs, retryPauseMsMax)) {
      failure = await this.#spawn(program, args).catch((error: Error) => error)
      if (this.#isReady || !hasCode(failure, ...shortageCodes, ...shortageSignals)) break
      if (pauseMs === retryPauseMsMax) {
        const text = 'the database waits, because the system cannot start a helper process'
        warnOnce('KONTIKI_HELPER_DELAYED', `${text}: ${failure.message}`)
      }
      await delay(pauseMs, null, { signal }).catch(() => {})
    }
    // In Jest, system errors come from another realm, and fail `instanceof Error`.
    this.#failure = failure instanceof Error ? failure : new Error(String(failure))
    const [running] = this.#jobs.values()
    if (this.#hasExceededMemory) {
      running?.end(memoryLimitReply(running.job, this.#queryMemoryBytesMax))
    }
    for (const { end } of this.#jobs.values()) end(this.#failure)
    this.#onStarted()
  }

  /** Resolves with the reason why the process has ended, or has not started. */
  #spawn(program: string, args: readonly string[]): Promise<Error> {
    return new Promise((ended) => {
      const child = fork(program, args, {
        // A deploy may delete the program's working directory, in which Node could not start.
        cwd: parse(program).root,
        execArgv: ['--no-warnings', '--max-semi-space-size=2'],
        env: helperEnvironment(process.env),
        serialization: 'advanced',
        stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
        // Under a process manager, Windows would open a console window for each helper.
        windowsHide: true,
      } as ForkOptions)
      if (child.pid === undefined) return void child.on('error', ended)
      this.#child = child
      const kill = (): void => void child.kill('SIGKILL')
      const timer = setTimeout(kill, startTimeoutMs).unref()
      child.stdout?.on('error', kill).on('data', (output: Buffer) => {
        this.#hasExceededMemory ||= output.includes(memoryLimitNotice)
      })
      // Unlike `exit`, the event `close` follows the last output.
      child.on('error', kill).on('close', (status, signal) => {
        clearTimeout(timer)
        ended(helperEndedError(status, signal))
      })
      // Ignore other messages: file watchers and other tools use the same IPC channel.
      child.on('message', (message: HelperMessage | null) => {
        if (message?.kontiki === 'reply') this.#jobs.get(message.number)?.end(message.reply)
        if (message?.kontiki !== 'ready' || child.killed) return
        clearTimeout(timer)
        this.#isReady = true
        this.#onStarted()
        for (const [number, { job }] of this.#jobs) this.#send(number, job)
      })
    })
  }

  #send(number: number, job: unknown[]): void {
    const queryMemoryBytesMax = this.#queryMemoryBytesMax
    try {
      this.#child?.send({ kontiki: 'job', number, job, queryMemoryBytesMax } satisfies JobMessage)
    } catch (cause) {
      this.#jobs.get(number)?.end(new Error(`cannot send a job to a helper: ${cause}`, { cause }))
      void this.kill()
    }
  }
}

function helperEndedError(status: number | null, code: string | null): Error {
  const error = new Error(`a helper process of the database ended: ${status ?? code}`)
  return Object.assign(error, { code })
}

/** An option of Node that loads a file, whose path can be in quotes. */
const loadingOption = /(?<=^|\s)(?:-r|--require|--(?:experimental-)?loader)[= ]+(?:"[^"]*"|\S+)/g

/**
 * Returns the environment without the program's debuggers, loaders and watchers. Only the loaders
 * of Yarn's Plug'n'Play remain, without which the helper finds neither its code nor its driver.
 * A helper opens no connections, and further certificates would only delay its start.
 */
export function helperEnvironment(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { NODE_OPTIONS = '', WATCH_REPORT_DEPENDENCIES, NODE_EXTRA_CA_CERTS, ...others } = env
  const ofYarn = NODE_OPTIONS.match(loadingOption)?.filter((option) => option.includes('.pnp.'))
  return { ...others, NODE_OPTIONS: ofYarn?.join(' ') ?? '' }
}
