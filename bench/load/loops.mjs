/**
 * Creates load in a closed loop: a fixed number of concurrent operations, each followed by the next
 * one. It measures the throughput.
 */
import { performance } from 'node:perf_hooks'
import { Histogram } from './histogram.mjs'

/**
 * The load before the first measurement. Code that Node has not compiled yet is many times slower,
 * and with one command at a time it would not be compiled for minutes. The other systems are
 * compiled in advance.
 */
export const warming = { inFlight: 256, warmUpMs: 0, measureMs: 5000 }

/**
 * Runs a closed loop. `operation()` returns a promise. Only operations that are answered within the
 * measured time count.
 * @returns {Promise<{perSecond: number, failed: number, problem: string | null, latency: object}>}
 */
export async function closedLoop({ inFlight, warmUpMs, measureMs, operation }) {
  const start = performance.now()
  const from = start + warmUpMs
  const until = from + measureMs
  const latency = new Histogram()
  let failed = 0
  let problem = null
  let ran = 0
  const worker = async () => {
    for (;;) {
      const began = performance.now()
      if (began >= until) return
      try {
        await operation()
        const ended = performance.now()
        if (ended >= from && ended < until) latency.record(ended - began)
      } catch (error) {
        failed++
        problem ??= error instanceof Error ? error.message : String(error)
      }
      ran++
    }
  }
  await Promise.all(Array.from({ length: inFlight }, worker))
  const perSecond = latency.count / (measureMs / 1000)
  return { perSecond, ran, failed, problem, latency: latency.summary() }
}
