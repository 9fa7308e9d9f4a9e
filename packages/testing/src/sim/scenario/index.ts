/**
 * Runs Raft scenarios written as text; see docs/internals/scenarios.md. The cluster and the
 * commands are exported too, so that the web page can run a scenario event by event.
 */
export { ScenarioCluster } from './cluster.ts'
export type { Command } from './commands.ts'
export type { Datagram } from './network.ts'
export type { ActionCommand } from './run.ts'
export { isSetup, runScenario, setupOf } from './run.ts'
export type { Block, Scenario, ScenarioErrorCode, Step } from './scenario.ts'
export { parseScenario, ScenarioError } from './scenario.ts'
export type { ScenarioServer } from './server.ts'
export type { Observe, ScenarioObserver } from './transcript.ts'
export { underAllInvariants, unobserved } from './transcript.ts'
