/** Random runs of programs that use the library's API; see docs/internals/simulation.md. */
export { missingDriver, programOptions, runWithPrograms } from './run.ts'
