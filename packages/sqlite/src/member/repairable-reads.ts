/** Reads of a member's own file. If a repair closes that file, they continue with the next one. */
import { Deadline } from 'kontiki/internal/library'
import type { OwnCopy } from '../client/route.ts'
import { largeResultBytesMax } from '../engine/values.ts'
import type { DatabaseFile } from './database-file.ts'

export class RepairableReads implements Pick<OwnCopy, 'read' | 'reaching'> {
  #file: DatabaseFile
  #isClosed = false
  /** The highest index that a read has waited for, which a repaired file must reach again. */
  #highestAwaitedIndex = 0
  readonly #waiters: (() => void)[] = []

  constructor(file: DatabaseFile) {
    this.#file = file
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
    if (this.#isReplaced(file)) {
      return new Promise<void>((wake) => this.#waiters.push(wake)).then(again)
    }
    const failed = (error: unknown) => (this.#isReplaced(file) ? again() : Promise.reject(error))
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
    if (this.#isReplaced(file)) return again()
    const table = file.read(query, largeResultBytesMax, signal)
    if (!(table instanceof Promise)) return table
    return table.catch((error) => (this.#isReplaced(file) ? again() : Promise.reject(error)))
  }

  #isReplaced(file: DatabaseFile): boolean {
    return file.isClosed && !this.#isClosed
  }
}
