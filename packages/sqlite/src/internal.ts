/** What the shell and the simulator need. It is not for users. */
export { SimulatedDatabase, simulatedCalls } from './simulated.ts'
export { splitScript, statementsOf } from './sql-text.ts'
export { malformed } from './values.ts'
