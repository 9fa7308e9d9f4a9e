/** Measures the pauses of this process's event loop, and its memory. */
import { existsSync, readFileSync } from 'node:fs'

export interface Usage {
  readonly pauseMs: number
  /** The longest pause without the time for which the main thread waited for a core. */
  readonly ownPauseMs: number
  /** The most CPU time of the main thread in one pause. Other programs hardly affect it. */
  readonly pauseCpuMs: number
  /** Resident memory at its peak, and how much of that was added during the measurement. */
  readonly peakBytes: number
  readonly addedBytes: number
}

const schedule = '/proc/thread-self/schedstat'
const hasSchedule = existsSync(schedule)

interface Times {
  readonly nowMs: number
  /** How long this thread has run, and has waited for a core; NaN on other systems than Linux. */
  readonly cpuMs: number
  readonly queuedMs: number
}

function times(): Times {
  const [cpuNs, queuedNs] = hasSchedule ? readFileSync(schedule, 'latin1').split(' ') : []
  return { nowMs: performance.now(), cpuMs: Number(cpuNs) / 1e6, queuedMs: Number(queuedNs) / 1e6 }
}

/** Starts to measure. Returns the function that ends it. */
export function startMeter(intervalMs = 1): () => Usage {
  const beforeBytes = process.memoryUsage.rss()
  let [pauseMs, ownPauseMs, pauseCpuMs, peakBytes] = [0, 0, 0, beforeBytes]
  let last = times()
  let samples = 0
  const sample = (): void => {
    const next = times()
    const passedMs = next.nowMs - last.nowMs
    pauseMs = Math.max(pauseMs, passedMs)
    ownPauseMs = Math.max(ownPauseMs, passedMs - (next.queuedMs - last.queuedMs))
    pauseCpuMs = Math.max(pauseCpuMs, next.cpuMs - last.cpuMs)
    // Reading the memory in each sample would take a seventh of the server's time.
    if (samples++ % 16 === 0) peakBytes = Math.max(peakBytes, process.memoryUsage.rss())
    last = next
  }
  const timer = setInterval(sample, intervalMs)
  return () => {
    clearInterval(timer)
    samples = 0
    sample()
    return { pauseMs, ownPauseMs, pauseCpuMs, peakBytes, addedBytes: peakBytes - beforeBytes }
  }
}
