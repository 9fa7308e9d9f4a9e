/** The simulator; see docs/internals/simulation.md. `simulation.ts` publishes a part of it. */
export type { Invariant } from './checkers/index.ts'
export { InvariantError } from './checkers/index.ts'
export { faultNames, isFaultKind } from './faults/faults.ts'
export type {
  ConnectionOptions,
  SimProcess,
} from './network/connections.ts'
export { SimConnections } from './network/connections.ts'
export type { RunResult, SummaryCounts } from './run.ts'
export { runSeed, Summary } from './run.ts'
export { parseScenario, runScenario, ScenarioError } from './scenario/index.ts'
export { defaultHunt, hunt, writeScenario } from './shrink/index.ts'
export { replayCommand, tellStory } from './story.ts'
export type { Overrides } from './swarm.ts'
export type { TestClusterOptions } from './test-cluster/test-cluster.ts'
export { TestCluster, Unrest } from './test-cluster/test-cluster.ts'
export type { Mark } from './trace/coverage.ts'
export { Marks, markNames } from './trace/coverage.ts'
export type { TraceEvent } from './trace/trace.ts'
export { traceHeading, traceLine } from './trace/trace.ts'
export type { Broken, Failure } from './world/failure.ts'
export type { FaultKind, RunOptions, WorkloadKind } from './world/options.ts'
export { SeenStore } from './world/sim-client.ts'
