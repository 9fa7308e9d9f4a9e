/** The simulator; see docs/internals/simulation.md. `simulation.ts` publishes a part of it. */

export { Damage } from './faults/damage.ts'
export { faultNamed, faultNames, isFaultKind } from './faults/faults.ts'
export type { WorldServer } from './hosts/server.ts'
export type { HostWorld } from './hosts/world.ts'
export * from './portable.ts'
export type { RunResult, SummaryCounts } from './run.ts'
export { runSeed, Summary } from './run.ts'
export { addedRuns, replayCommand, tellStory } from './story.ts'
export type { Overrides } from './swarm.ts'
export { drawOptions } from './swarm.ts'
export type { ServerProgram, TestClusterOptions, TestServer } from './test-cluster/test-cluster.ts'
export { TestCluster, Unrest } from './test-cluster/test-cluster.ts'
