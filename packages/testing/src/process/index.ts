/** Tools for real processes: starting them, their ports, their terminal, and waiting for them. */
export { freePorts, isFree } from './ports.ts'
export type { Ended, ProgramOptions } from './program.ts'
export { killPrograms, Program, ProgramError } from './program.ts'
export { type StartOptions, StoreProcesses } from './store-processes.ts'
export { LineSplitter, linesOf, Terminal } from './terminal.ts'
export { orAborted, sleepUnlessAborted, waitFor, waitUntil } from './waiting.ts'
