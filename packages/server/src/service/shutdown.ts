/** The end of a server's process: on a signal, after a failure, or after a removal. */
import { fstatSync } from 'node:fs'
import { isatty } from 'node:tty'
import { ApplyError } from 'kontiki'
import { defaultHandOverTimeoutMs } from 'kontiki/internal/cluster/discovery/index.js'
import type { ByteServer } from 'kontiki/internal/store/open-store/index.js'
import { reasonFor } from '../cli/errors.ts'
import type { ServerLog } from './log.ts'
import { databaseName, type ServeSettings } from './settings.ts'

/**
 * How long the server may take to close, in addition to the leadership transfer. A hanging disk
 * must not keep the process alive.
 */
const stopTimeoutMs = 5000

const missingFlagMessage =
  'this cluster has a SQLite database, and each server must keep a copy: start this server as ' +
  'kontiki serve with --sql-listen'

export class Shutdown {
  readonly #log: ServerLog
  readonly #settings: ServeSettings
  readonly #beforeStopHooks: (() => Promise<void>)[] = []
  #server: ByteServer | null = null
  #isStopping = false

  constructor(log: ServerLog, settings: ServeSettings) {
    this.#log = log
    this.#settings = settings
    const ignored = ignoresHangup(settings) ? 'SIGHUP' : null
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => signal === ignored || void this.#stop(signal, { signal }))
    }
  }

  /** Registers a function to await before the server closes. It must limit its own time. */
  readonly beforeStop = (drain: () => Promise<void>): void => {
    this.#beforeStopHooks.push(drain)
  }

  runs(server: ByteServer): void {
    const { stopAfterRemovalMs } = this.#settings
    this.#server = server
    server.on('error', (error) => this.failed(error))
    server.on('removed', () => {
      if (stopAfterRemovalMs === undefined) return
      setTimeout(() => this.#isStopping || this.#stop('its removal'), stopAfterRemovalMs)
    })
    if (this.#isStopping) void this.#close()
  }

  failed(error: unknown): never {
    const cause = error instanceof ApplyError ? error.cause : error
    const reason = reasonFor(cause)
    const lacksDatabase =
      Object(cause).code === 'PROGRAM_OUTDATED' && reason.includes(`machines.${databaseName}@1`)
    this.#log.write('error', 'failed', lacksDatabase ? missingFlagMessage : reason)
    process.exit(1)
  }

  /** Closes the server and exits with status 0. A second signal exits at once. */
  async #stop(cause: string, fields: { signal?: NodeJS.Signals } = {}): Promise<void> {
    if (this.#isStopping) process.exit(0)
    this.#isStopping = true
    this.#log.write('info', 'stopping', `stopping after ${cause}`, fields)
    if (this.#server !== null) await Promise.all(this.#beforeStopHooks.map((drain) => drain()))
    // A transfer may take the longest election timeout, which grows after pauses.
    const transferMs = this.#server?.status().electionTimeoutMs[1] ?? 0
    const { electionTimeoutMs, discover, handOverTimeoutMs } = this.#settings
    // With discovery, a voter first waits for a learner to take over its vote.
    const handOverMs = discover === undefined ? 0 : (handOverTimeoutMs ?? defaultHandOverTimeoutMs)
    const timeoutMs = stopTimeoutMs + handOverMs + Math.max(transferMs, 2 * electionTimeoutMs)
    setTimeout(() => {
      this.failed(new Error(`the disk has not answered for ${timeoutMs / 1000} s`))
    }, timeoutMs)
    // A server that is still being opened is closed as soon as it is open.
    if (this.#server !== null) await this.#close()
  }

  async #close(): Promise<void> {
    await this.#server?.close()
    process.exit(0)
  }
}

/**
 * Whether to ignore SIGHUP. Node.js undoes the effect of `nohup` at startup, so `nohup` is assumed
 * if no output goes to a terminal. The exception is a `kontiki serve` that logs to another program,
 * such as systemd: SIGHUP still stops it.
 */
function ignoresHangup({ etcd }: ServeSettings): boolean {
  if (isatty(1) || isatty(2)) return false
  const output = fstatSync(2)
  return etcd !== undefined || !(output.isFIFO() || output.isSocket())
}
