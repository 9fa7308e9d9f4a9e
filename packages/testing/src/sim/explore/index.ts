/** Explores all states of the pure core within a limited scope; see explore.ts. */
export type { Exploration, FoundBreach, Scope, SearchProgress } from './explore.ts'
export { defaultScope, explore } from './explore.ts'
