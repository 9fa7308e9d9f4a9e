/** Reduces a failure to a short scenario. */
export { defaultHunt, hunt } from './hunt.ts'
export { play, shrink, writeScenario } from './shrink.ts'
