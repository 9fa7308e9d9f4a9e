/**
 * A thread of `kontiki sim --jobs`: runs each seed that it receives, and answers with its counts.
 */
import { parentPort, workerData } from 'node:worker_threads'
import { runWithPrograms } from '../programs/index.ts'
import { type Overrides, Summary, type SummaryCounts } from '../sim/index.ts'

/** The statistics of one run. A failed seed is run again to get the details of its failure. */
export interface SeedReport extends SummaryCounts {
  readonly hasFailed: boolean
}

parentPort?.on('message', async (seed: number) => {
  const summary = new Summary()
  const result = await runWithPrograms(seed, workerData as Overrides)
  summary.add(result)
  const { marks, ...counts } = summary
  const hasFailed = result.failure !== null
  const report: SeedReport = { ...counts, marks: { hit: marks.hitNames }, hasFailed }
  parentPort?.postMessage(report)
})
