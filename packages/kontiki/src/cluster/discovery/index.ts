/** Instances that find each other, bootstrap or join a cluster, and replace lost members. */
export { probeValidMs } from './bootstrap.ts'
export { Discovery, type DiscoveryParts, type DiscoveryPlan, runningMs } from './discovery.ts'
export { defaultHandOverTimeoutMs } from './leaving.ts'
export { addressesMax } from './messages.ts'
