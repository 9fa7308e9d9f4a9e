/** Shrinks limits in the async context of a run, so that real members keep the real ones. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { shrunkLimits } from 'kontiki/internal/base/limits.js'
import { drawLimits } from '../sim/index.ts'

const context = new AsyncLocalStorage<Map<string, number>>()
let activeRuns = 0

export function withLimitsOfSeed<T>(seed: number, run: () => Promise<T>): Promise<T> {
  const limits = drawLimits(seed)
  activeRuns += 1
  shrunkLimits.find = (name) => context.getStore()?.get(name)
  return context
    .run(limits, async () => run())
    .finally(() => {
      limits.clear()
      // Before Node 24, an enabled context slows down every promise.
      if (--activeRuns === 0) context.disable()
    })
}
