/** Explores all states of the pure core within a limited scope; see explore.ts. */
export type { Exploration, Scope } from './explore.ts'
export { defaultScope, explore } from './explore.ts'
