/** Explores all states of the pure core within a limited scope; see explore.ts. */
export type { Scope } from './bounded-scope.ts'
export { defaultScope, definitionOf } from './bounded-scope.ts'
export type { Exploration } from './explore.ts'
export { explore, search } from './explore.ts'
export type { NamedScope, ScopeDefinition } from './scope.ts'
export { replay, stepsInTrace } from './trace.ts'
