/**
 * Refuses the writes of work that outlives a failed nested callback. TypeORM gives all levels the
 * same manager, so those writes would commit with the outer transaction.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { refusal } from '../sql/errors.ts'
import { writesRows } from './nested-rollbacks.ts'

export class LateWrites {
  /** The nested callbacks to which the caller belongs, outermost first. */
  readonly #callers = new AsyncLocalStorage<readonly symbol[]>()
  readonly #failed = new Set<symbol>()
  #runningCount = 0

  /** Runs the callback of a nested transaction. */
  async watch(callback: () => unknown): Promise<unknown> {
    const own = Symbol()
    this.#runningCount += 1
    try {
      return await this.#callers.run([...(this.#callers.getStore() ?? []), own], callback)
    } catch (error) {
      this.#failed.add(own)
      throw error
    } finally {
      this.#runningCount -= 1
      this.#disableIfUnused()
    }
  }

  check(sql: string): void {
    if (!this.#callers.getStore()?.some((caller) => this.#failed.has(caller))) return
    if (!writesRows(sql)) return
    const advice = 'await all of its work before it throws, for example with Promise.allSettled'
    throw refusal('a write of a nested callback that has failed', advice)
  }

  /** Call this when the outermost transaction ends. */
  clear(): void {
    this.#failed.clear()
    this.#disableIfUnused()
  }

  /** Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process. */
  #disableIfUnused(): void {
    if (this.#runningCount + this.#failed.size === 0) this.#callers.disable()
  }
}
