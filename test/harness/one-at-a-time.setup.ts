/** Lets a file with a busy cluster wait until no other such file runs, in any worker. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { aroundAll, expect } from 'vitest'
import { isBusyCluster } from './busy-clusters.ts'

const cache = join(import.meta.dirname, '../../node_modules/.cache')

/** A file may have to wait for all others. */
const waitMsMax = 2 * 3_600_000

if (isBusyCluster(expect.getState().testPath ?? '')) {
  const { withLock } = await import('../../scripts/process-lock.ts')
  mkdirSync(cache, { recursive: true })
  aroundAll((runFile) => withLock(join(cache, 'busy-cluster.lock'), runFile, waitMsMax), waitMsMax)
}
