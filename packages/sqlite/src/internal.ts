/** What the shell and the simulator need. It is not for users. */

export { ShellSession } from './adapters/shell-session.ts'
export { loadLeadingDump, type ScriptStatement } from './client/dump.ts'
export { isRead, splitScript, tokensOf } from './engine/sql-text.ts'
export { malformed } from './engine/values.ts'
export { SimulatedDatabase, simulatedCalls } from './member/simulated.ts'
