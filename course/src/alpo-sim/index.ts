/** Simulates ALPO, and runs scenarios on it; see course/alpo.md. */

export * from './portable.ts'
export type { AlpoFinding, AlpoResult, BreachKind, UnknownBreach } from './run.ts'
export { AlpoSurvey, alpoFaults, expectedBreaches, knownBreaches, runAlpoSeed } from './run.ts'
