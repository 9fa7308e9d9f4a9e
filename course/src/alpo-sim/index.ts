/** Simulates ALPO, and runs scenarios on it; see course/alpo.md. */

export * from './portable.ts'
export type { AlpoFinding } from './run.ts'
export { AlpoSurvey, alpoFaults, expectedBreaches, runAlpoSeed } from './run.ts'
