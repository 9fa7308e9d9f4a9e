/** Waiting for times, conditions and signals, and reserving free ports. */
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { setMaxListeners } from 'node:events'
import { createServer, type Server } from 'node:net'
import { constants } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'

/** Resolves after the time. If the signal is aborted first, rejects with its reason. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  signal?.throwIfAborted()
  try {
    await delay(ms, undefined, signal === undefined ? {} : { signal })
  } catch (error) {
    signal?.throwIfAborted()
    throw error
  }
}

/** Resolves after the time, or as soon as `over` is aborted. */
export async function restUntil(over: AbortSignal, ms: number): Promise<void> {
  await sleep(ms, over).catch((error) => {
    if (!over.aborted) throw error
  })
}

export interface WaitOptions {
  readonly timeoutMs: number
  /** Time between two checks of the condition. */
  readonly pollMs?: number
  readonly signal?: AbortSignal
}

/** Polls until the condition holds. Resolves to false if the time runs out first. */
export async function waitUntil(
  condition: () => boolean | Promise<boolean>,
  { timeoutMs, pollMs = 20, signal }: WaitOptions,
): Promise<boolean> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    if (await condition()) return true
    if (performance.now() >= deadline) return false
    await sleep(pollMs, signal)
  }
}

/**
 * Polls until `look` returns something other than false, null and undefined, and resolves to that.
 * If the time runs out first, rejects with `what`, and with the last error that `look` has thrown.
 */
export async function waitFor<Found>(
  what: string,
  look: () => Promise<Found | false | null | undefined> | Found | false | null | undefined,
  timeoutMs = 60_000,
  pollMs = 25,
): Promise<Found> {
  let found: Found | false | null | undefined
  let problem: unknown
  const isThere = async (): Promise<boolean> => {
    found = problem = undefined
    try {
      found = await look()
    } catch (error) {
      problem = error
    }
    return found !== false && found !== null && found !== undefined
  }
  if (await waitUntil(isThere, { timeoutMs, pollMs })) return found as Found
  const cause = problem instanceof Error ? `: ${problem.message}` : ''
  throw new Error(`not so after ${timeoutMs} ms: ${what}${cause}`, { cause: problem })
}

/** Settles like the promise. If the signal is aborted first, rejects with its reason. */
export function orAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason)
    signal.addEventListener('abort', abort, { once: true })
    if (signal.aborted) abort()
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}

/*
 * Interruption by Ctrl-C and similar signals. One abort signal serves a whole command: each wait
 * ends, and cleans up in its own `finally`. A second signal ends the process at once.
 */

/**
 * The command was interrupted by a signal. It prints no error and ends with the signal's status.
 */
export class Interrupted extends Error {
  readonly code = 'INTERRUPTED'
  override readonly name = 'Interrupted'
  readonly signal: NodeJS.Signals
  /** 128 plus the number of the signal, as in shells. */
  readonly status: number

  constructor(signal: NodeJS.Signals) {
    super(`interrupted by ${signal}`)
    this.signal = signal
    this.status = 128 + constants.signals[signal]
  }
}

/**
 * Returns an abort signal for the command. SIGINT, SIGTERM, SIGHUP or a closed output pipe aborts
 * it, with {@link Interrupted} as the reason.
 */
export function interruption(): AbortSignal {
  const controller = new AbortController()
  // Each waiting client adds a listener, and removes it afterwards. There may be many.
  setMaxListeners(0, controller.signal)
  const stop = (signal: NodeJS.Signals): void => {
    const reason = new Interrupted(signal)
    // The exit also kills the child processes (processes.ts).
    if (controller.signal.aborted) process.exit(reason.status)
    controller.abort(reason)
  }
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, stop)
  // The reader of our output has ended (`kontiki verify | head`), so the command stops too.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') stop('SIGPIPE')
    else unwritable(error)
  })
  return controller.signal
}

/** Ends the process with status 1, because its output is incomplete. */
export function unwritable(error: Error): never {
  process.stderr.write(`kontiki: cannot write the output: ${error.message}\n`)
  process.exit(1)
}

/*
 * Free ports on this machine, for UDP and TCP. Two processes never get the same port: each process
 * reserves blocks of ports by listening on the first port of the block until it ends. A server that
 * restarts therefore finds its port still free.
 *
 * The ports are below the range that systems assign to sockets without a fixed port (from 32768 on
 * Linux, from 49152 elsewhere). Otherwise a client's socket could take the port of a server.
 */

const portLow = 10_000
const portHigh = 32_000
const blockPorts = 50
const triesMax = 1000

/** Ports in the blocks of this process that have not been returned yet. */
const reserved: number[] = []

/** Returns `count` different ports that are free for UDP and TCP, and that stay reserved. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < count) {
    const port = reserved.pop()
    if (port === undefined) {
      await reserveBlock()
      continue
    }
    const server = await listen(port)
    server?.close()
    if (server !== null && (await isFree(port))) ports.push(port)
  }
  return ports
}

async function reserveBlock(): Promise<void> {
  for (let tries = 0; tries < triesMax; tries++) {
    const first = portLow + blockPorts * randomInt((portHigh - portLow) / blockPorts)
    // Never closed: it reserves the block until this process ends.
    if ((await listen(first)) === null) continue
    for (let port = first + blockPorts - 1; port > first; port--) reserved.push(port)
    return
  }
  throw new Error(`no free ports found between ${portLow} and ${portHigh}`)
}

/**
 * Listens on a TCP port of 127.0.0.1. Resolves to null if the port is in use. The listener does not
 * keep the process alive.
 */
function listen(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy()).unref()
    server.once('error', () => resolve(null))
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => resolve(server))
  })
}

/** Returns whether a server could bind this UDP port of 127.0.0.1 now. */
export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    socket.once('error', () => {
      socket.close()
      resolve(false)
    })
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () =>
      socket.close(() => resolve(true)),
    )
  })
}
