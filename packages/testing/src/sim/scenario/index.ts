/** Runs Raft scenarios written as text; see docs/internals/scenarios.md. */
export { runScenario } from './run.ts'
export { parseScenario, ScenarioError } from './scenario.ts'
