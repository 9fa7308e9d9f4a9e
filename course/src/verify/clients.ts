/**
 * The clients of a verification run, and the rate of their commands. Each client is a sequence of
 * `raftclient` processes.
 */

import { sleep } from '@kontiki/server/internal/cli/signals.js'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { courseCommand } from '../programs/child-server.ts'
import type { VerifiedCluster } from './cluster.ts'
import type { Sitting } from './plan.ts'

/** How long a client may take to send its commands and exit. */
const finishTimeoutMs = 30_000

/** Runs all clients concurrently. Resolves to all commands that they sent. */
export async function runClients(
  clients: readonly (readonly Sitting[])[],
  cluster: VerifiedCluster,
  pacer: Pacer,
  signal: AbortSignal,
): Promise<string[]> {
  const sent = await Promise.all(
    clients.map(async (sittings) => {
      for (const sitting of sittings) await runSitting(sitting, cluster, pacer, signal)
      return sittings.flatMap(({ commands }) => commands)
    }),
  )
  return sent.flat()
}

/** Runs one `raftclient`, which reads one command per line and ends when its input ends. */
async function runSitting(
  { server, commands }: Sitting,
  cluster: VerifiedCluster,
  pacer: Pacer,
  signal: AbortSignal,
): Promise<void> {
  const client = new Program(courseCommand('raftclient', cluster.servers[server]?.id ?? ''), {
    hasGroup: true,
  })
  const kill = (): void => void client.kill()
  signal.addEventListener('abort', kill)
  try {
    for (const command of commands) {
      await pacer.permit()
      client.type(command)
    }
    client.child.stdin?.end()
    const { status } = await client.end(finishTimeoutMs)
    signal.throwIfAborted()
    // Status 1: the server was down and commands were lost, which UDP allows at any time.
    if (status === 0 || status === 1) return
    const how =
      client.death === null
        ? `did not end ${finishTimeoutMs / 1000} s after its input`
        : `ended ${client.death}`
    cluster.report(`a client ${how}`)
  } finally {
    signal.removeEventListener('abort', kill)
    kill()
  }
}

/*
 * The rate of commands. UDP has no flow control, and a full socket buffer loses datagrams silently.
 * So there is a maximum rate, and a maximum number of commands that are sent and not yet in any log
 * file. Lost commands would block the pacer forever, so they are written off after a time without
 * progress.
 */

interface PacerOptions {
  readonly perSecond: number
  /** Returns the number of commands in the longest log file. */
  readonly committed: () => number
  readonly signal: AbortSignal
}

/** A tenth of the datagrams that fit into a socket buffer of Linux's default size. */
const outstandingMax = 100

/**
 * Time without progress after which outstanding commands count as lost. It covers several
 * elections.
 */
const stallMs = 1000

/** Minimum time between two reads of the log files. */
const lookEveryMs = 10

/** After a late wake-up, the pacer may catch up on this much time at once. */
const burstMs = 20

export class Pacer {
  readonly #options: PacerOptions
  readonly #intervalMs: number
  #sent = 0
  #committed = 0
  #writtenOff = 0
  #lost = 0
  #nextSlotAt = performance.now()
  #lookedAt = 0
  #progressAt = performance.now()

  constructor(options: PacerOptions) {
    this.#options = options
    this.#intervalMs = 1000 / options.perSecond
  }

  get sent(): number {
    return this.#sent
  }

  /** The number of commands that were written off before the latest progress. */
  get lost(): number {
    return this.#lost
  }

  /** Resolves when the next command may be sent, and counts it as sent. */
  async permit(): Promise<void> {
    for (;;) {
      const now = performance.now()
      this.#look(now)
      const hasRoom = this.#sent - this.#committed - this.#writtenOff < outstandingMax
      if (hasRoom && now >= this.#nextSlotAt) {
        this.#nextSlotAt = Math.max(this.#nextSlotAt, now - burstMs) + this.#intervalMs
        this.#sent += 1
        return
      }
      await sleep(hasRoom ? Math.max(1, this.#nextSlotAt - now) : lookEveryMs, this.#options.signal)
    }
  }

  #look(now: number): void {
    if (now - this.#lookedAt < lookEveryMs) return
    this.#lookedAt = now
    const committed = this.#options.committed()
    if (committed > this.#committed) {
      this.#committed = committed
      // Commands that were only late must not widen the limit for the rest of the run.
      this.#writtenOff = Math.min(this.#writtenOff, Math.max(0, this.#sent - committed))
      this.#lost = this.#writtenOff
      this.#progressAt = now
    } else if (now - this.#progressAt > stallMs) {
      this.#writtenOff = this.#sent - this.#committed
      this.#progressAt = now
    }
  }
}
