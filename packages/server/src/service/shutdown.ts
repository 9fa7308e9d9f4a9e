/** The end of a server's process: on a signal, after a failure, or after a removal. */
import { ApplyError } from 'kontiki'
import type { ByteServer } from 'kontiki/internal/store-api'
import { reasonFor } from '../cli/errors.ts'
import type { ServerLog } from './log.ts'
import type { ServeSettings } from './settings.ts'

/**
 * How long a shutdown may take, in addition to the leadership transfer. A hanging disk must not
 * keep the process alive.
 */
const stopTimeoutMs = 5000

export class Shutdown {
  readonly #log: ServerLog
  #server: ByteServer | null = null
  #stopTimeoutMs = stopTimeoutMs
  #isStopping = false

  constructor(log: ServerLog) {
    this.#log = log
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => void this.#stop(signal, { signal }))
    }
  }

  runs(server: ByteServer, { electionTimeoutMs, stopAfterRemovalMs }: ServeSettings): void {
    this.#server = server
    this.#stopTimeoutMs = stopTimeoutMs + 2 * electionTimeoutMs
    server.on('error', (error) => this.failed(error))
    server.on('removed', () => {
      if (stopAfterRemovalMs === undefined) return
      setTimeout(() => this.#isStopping || this.#stop('its removal'), stopAfterRemovalMs)
    })
    if (this.#isStopping) void this.#close()
  }

  failed(error: unknown): never {
    const cause = error instanceof ApplyError ? error.cause : error
    this.#log.write('error', 'failed', reasonFor(cause))
    process.exit(1)
  }

  /** Closes the server and exits with status 0. A second signal exits at once. */
  async #stop(cause: string, fields: { signal?: NodeJS.Signals } = {}): Promise<void> {
    if (this.#isStopping) process.exit(0)
    this.#isStopping = true
    this.#log.write('info', 'stopping', `stopping after ${cause}`, fields)
    setTimeout(() => {
      this.failed(new Error(`the disk has not answered for ${this.#stopTimeoutMs / 1000} s`))
    }, this.#stopTimeoutMs)
    // A server that is still being opened is closed as soon as it is open.
    if (this.#server !== null) await this.#close()
  }

  async #close(): Promise<void> {
    await this.#server?.close()
    process.exit(0)
  }
}
