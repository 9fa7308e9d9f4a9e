/**
 * The features that the workers of a member have. Any worker may have to take over, so the cluster
 * must not activate a feature that a worker lacks.
 */
import { commonStatus, type FeatureStatus, type Features } from '../state-machine/index.ts'
import type { WorkerReport } from './frames.ts'

/** The store's features in the first release that had workers. Never add a name here. */
const firstStoreFeatures = ['access', 'etcdRules', 'leaseCheckpoints']

/**
 * Returns the features that a worker of an earlier release is assumed to have, because that worker
 * reports none. Null before the first activation, without which no command would ever run.
 */
export function assumedFeatures(active: Features | null): Features | null {
  return active && { ...active, names: [...new Set([...active.names, ...firstStoreFeatures])] }
}

/** Returns the features that the workers in a report have; null if they limit nothing. */
export function featuresIn({ workerFeatures, status }: WorkerReport): Features | null {
  if (workerFeatures !== undefined) return workerFeatures
  return assumedFeatures(status.features?.active ?? null)
}

/** Returns the features that all programs have; null if the list is empty. */
export function commonFeatures([first, ...others]: readonly FeatureStatus[]): Features | null {
  return first === undefined ? null : commonStatus(first, others).known
}
