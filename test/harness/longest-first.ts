/** The order of the test files. A long file that starts last would leave the other workers idle. */
import { BaseSequencer, type TestSpecification } from 'vitest/node'

/**
 * Vitest knows the times of files only after a first run. The test of memory also needs a new
 * worker: each of its garbage collections would visit what earlier files have left.
 */
const first = [
  'store-api/memory.slow',
  'degraded/thread.slow',
  'documents/installation.slow',
  'commands/torture.slow',
  'etcd-program/procedures.slow',
  'releases/migration.slow',
  'documents/package.slow',
  'documents/frameworks.slow',
  'commands/repair.slow',
  'etcd-program/import.slow',
  'discovery/deployments.slow',
  'discovery/platform.slow',
  'deployment/pm2.slow',
  'degraded/real.slow',
  'degraded/simulated.slow',
  'scripts/sqlite.slow',
  'documents/test-runners.slow',
]

function rankOf({ moduleId }: TestSpecification): number {
  const at = first.findIndex((name) => moduleId.endsWith(`/${name}.test.ts`))
  return at < 0 ? first.length : at
}

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).sort((one, other) => rankOf(one) - rankOf(other))
  }
}
