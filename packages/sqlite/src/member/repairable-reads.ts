/** Reads of a member's own file. If a repair closes that file, they continue with the next one. */
import { KontikiError } from 'kontiki'
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import type { OwnCopy } from '../client/route.ts'
import { largeResultBytesMax } from '../engine/values.ts'
import type { DatabaseFile } from './database-file.ts'

export class RepairableReads implements Pick<OwnCopy, 'read' | 'reaching'> {
  readonly #callServer: () => Promise<unknown>
  #file: DatabaseFile
  #isClosed = false
  /** The highest index that a read has waited for, which a repaired file must reach again. */
  #highestAwaitedIndex = 0
  readonly #waiters: (() => void)[] = []

  /** `callServer` makes any call through the server, which shows why a closed server has ended. */
  constructor(file: DatabaseFile, callServer: () => Promise<unknown>) {
    this.#file = file
    this.#callServer = callServer
  }

  use(file: DatabaseFile): void {
    this.#file = file
    for (const wake of this.#waiters.splice(0)) wake()
  }

  /** Must be called when the server has closed. The reads then fail. */
  readonly close = (): void => {
    this.#isClosed = true
    this.use(this.#file)
  }

  readonly reaching: OwnCopy['reaching'] = (index) => {
    this.#highestAwaitedIndex = Math.max(this.#highestAwaitedIndex, index)
    const file = this.#file
    const again = async (): Promise<void> => void (await this.reaching(index))
    if (file.isClosed) {
      if (this.#isClosed) return this.#rejectAsClosed()
      return new Promise<void>((wake) => this.#waiters.push(wake)).then(again)
    }
    const failed = (error: unknown) => (file.isClosed ? again() : Promise.reject(error))
    return file.reaching(index)?.catch(failed) ?? null
  }

  readonly read: OwnCopy['read'] = (query, signal) => {
    const file = this.#file
    const again = async () => {
      const [, , , timeoutMs] = query
      const deadline = Deadline.start({ timeoutMs, signal }, file.runtime)
      const reached = Promise.resolve(this.reaching(Math.max(1, this.#highestAwaitedIndex)))
      await deadline.within(reached, 'this server is repairing its database')
      return this.read(query, signal)
    }
    if (file.isClosed) return again()
    const table = file.read(query, largeResultBytesMax, signal)
    if (!(table instanceof Promise)) return table
    return table.catch((error) => (file.isClosed ? again() : Promise.reject(error)))
  }

  /** Rejects with `SERVER_FAILED` after a fatal error: programs take `CLOSED` for a shutdown. */
  async #rejectAsClosed(): Promise<never> {
    await this.#callServer().catch((error: KontikiError) => {
      if (error.code === 'SERVER_FAILED') throw error
    })
    throw new KontikiError('CLOSED', 'notApplied', 'the database is closed')
  }
}
