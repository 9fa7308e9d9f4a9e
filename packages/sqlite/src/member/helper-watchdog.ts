/**
 * A second thread in each helper process, since a statement blocks the main thread. It ends the
 * process when the server has exited, or when a query exceeds its memory limit.
 *
 * SQLite's own `hard_heap_limit` would not do. It has no effect in better-sqlite3, does not count
 * the rows of a result, and cannot be lifted again for a log entry.
 */
import { Worker } from 'node:worker_threads'
import { memoryLimitNotice } from './query-memory.ts'

/**
 * The program of the thread. `ceiling` is the size in bytes that the process may reach. It is 0
 * while no limit applies, and -1 once the thread has decided to end the process.
 */
const program = `
  const { serverPid, ceiling } = require('node:worker_threads').workerData
  const kill = () => process.kill(process.pid, 'SIGKILL')
  function check() {
    if (process.ppid !== serverPid) kill()
    const bytes = Atomics.load(ceiling, 0)
    const isExceeded = bytes > 0n && process.memoryUsage.rss() > bytes
    if (isExceeded && Atomics.compareExchange(ceiling, 0, bytes, -1n) === bytes) {
      require('node:fs').writeSync(1, '${memoryLimitNotice}')
      kill()
    }
    setTimeout(check, bytes > 0n ? 10 : 100)
  }
  check()`

export class Watchdog {
  readonly #ceiling = new BigInt64Array(new SharedArrayBuffer(8))

  constructor(serverPid: number, onError: () => void) {
    const workerData = { serverPid, ceiling: this.#ceiling }
    // An empty environment keeps the thread from starting the loaders in NODE_OPTIONS.
    new Worker(program, { eval: true, env: {}, workerData }).on('error', onError).unref()
  }

  /** Runs work. If the process grows by over `bytesMax`, it writes a notice, and ends. */
  limitMemory<Result>(bytesMax: number, work: () => Result): Result {
    try {
      Atomics.store(this.#ceiling, 0, BigInt(process.memoryUsage.rss() + bytesMax))
    } catch {
      // A sandbox without /proc cannot measure the memory, so its queries have no limit.
    }
    const result = work()
    // If the thread has just decided to end the process, wait: the next job may be a log entry.
    if (Atomics.exchange(this.#ceiling, 0, 0n) === -1n) Atomics.wait(this.#ceiling, 0, 0n)
    return result
  }
}
