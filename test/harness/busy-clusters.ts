/**
 * The test files whose real clusters keep two cores busy by themselves. Beside other tests, their
 * members miss heartbeats and hold elections, so that the files fail or need several times the CPU
 * time. They therefore run last, and one at a time.
 */
export const busyClusters: readonly string[] = [
  'packages/kontiki/test/degraded/real.slow.test.ts',
  'packages/kontiki/test/degraded/thread.slow.test.ts',
  'packages/testing/test/commands/repair.slow.test.ts',
  'packages/testing/test/commands/torture.slow.test.ts',
  'test/deployment/pm2.slow.test.ts',
  'test/deployment/service/life.slow.test.ts',
  'test/discovery/deployments.slow.test.ts',
  'test/discovery/platform.slow.test.ts',
  'test/releases/service.slow.test.ts',
  'test/releases/upgrades.slow.test.ts',
  'test/scripts/sqlite.slow.test.ts',
]

export function isBusyCluster(path: string): boolean {
  return busyClusters.some((name) => path.endsWith(name))
}
