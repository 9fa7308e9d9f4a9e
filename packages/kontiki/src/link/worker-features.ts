/**
 * The features that the workers of a member have. Any worker may have to take over, so the cluster
 * must not activate a feature that a worker lacks.
 */
import { commonStatus, type FeatureStatus, type Features } from '../state-machine/index.ts'
import type { WorkerReport } from './frames.ts'

/** The store's features in the first release that had workers. Never add a name here. */
const firstStoreFeatures = ['access', 'etcdRules', 'leaseCheckpoints']

/**
 * Returns the features assumed for a worker of an earlier release, which reports none. Returns
 * null, for no limit, before the first activation: otherwise no command would ever run.
 */
export function assumedFeatures(active: Features | null): Features | null {
  return active && { ...active, names: [...new Set([...active.names, ...firstStoreFeatures])] }
}

/** Returns the features that all workers in a report have; null if they impose no limit. */
export function featuresIn({ workerFeatures, status }: WorkerReport): Features | null {
  if (workerFeatures !== undefined) return workerFeatures
  return assumedFeatures(status.features?.active ?? null)
}

/** Returns the features that all programs have; null if the list is empty. */
export function commonFeatures([first, ...others]: readonly FeatureStatus[]): Features | null {
  return first === undefined ? null : commonStatus(first, others).known
}
