/** A clock for the parts of a store, whose time passes only when a test says so. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { CallClock } from '../../src/api/calls/index.ts'
import { realClock } from '../../src/api/runtime/index.ts'

interface ManualClock extends CallClock {
  wallClock(): number
  /** Runs the timers that become due, and lets their promises settle. */
  pass(ms: number): Promise<void>
}

export function manualClock(): ManualClock {
  const timers = new Set<{ readonly atMs: number; readonly action: () => void }>()
  let nowMs = 1_000_000
  return {
    ...realClock,
    now: () => nowMs,
    wallClock: () => nowMs,
    after(ms, action) {
      const timer = { atMs: nowMs + ms, action }
      timers.add(timer)
      return () => void timers.delete(timer)
    },
    async pass(ms) {
      for (const endMs = nowMs + ms; ; ) {
        await nextTurn()
        const [first] = [...timers].sort((one, other) => one.atMs - other.atMs)
        nowMs = Math.min(endMs, first?.atMs ?? endMs)
        if (first === undefined || first.atMs > endMs) return
        timers.delete(first)
        first.action()
      }
    },
  }
}
