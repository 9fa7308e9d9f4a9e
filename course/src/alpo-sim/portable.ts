/** The part of ALPO's simulation that the page runs in a browser. */
export type { AlpoCluster } from './cluster.ts'
export { addAlpo, openAlpoCluster } from './cluster.ts'
