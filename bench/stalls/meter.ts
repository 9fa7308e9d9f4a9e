/** Measures the pauses of this process's event loop, and its memory. */
import { existsSync, readFileSync } from 'node:fs'

export interface Usage {
  readonly pauseMs: number
  /** The most CPU time of the main thread in one pause. Other programs hardly affect it. */
  readonly pauseCpuMs: number
  /** Resident memory at its peak, and how much of that was added during the measurement. */
  readonly peakBytes: number
  readonly addedBytes: number
}

const schedule = '/proc/thread-self/schedstat'
const hasSchedule = existsSync(schedule)

/** Returns the CPU time of this thread, or NaN on other systems than Linux. */
function threadCpuMs(): number {
  return hasSchedule ? Number.parseInt(readFileSync(schedule, 'latin1'), 10) / 1e6 : Number.NaN
}

/** Starts to measure. Returns the function that ends it. */
export function startMeter(): () => Usage {
  const beforeBytes = process.memoryUsage.rss()
  let [pauseMs, pauseCpuMs, peakBytes] = [0, 0, beforeBytes]
  let [lastMs, lastCpuMs] = [performance.now(), threadCpuMs()]
  const sample = (): void => {
    const [nowMs, cpuMs] = [performance.now(), threadCpuMs()]
    pauseMs = Math.max(pauseMs, nowMs - lastMs)
    pauseCpuMs = Math.max(pauseCpuMs, cpuMs - lastCpuMs)
    peakBytes = Math.max(peakBytes, process.memoryUsage.rss())
    lastMs = nowMs
    lastCpuMs = cpuMs
  }
  const timer = setInterval(sample, 1)
  return () => {
    clearInterval(timer)
    sample()
    return { pauseMs, pauseCpuMs, peakBytes, addedBytes: peakBytes - beforeBytes }
  }
}
