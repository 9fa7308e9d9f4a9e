/**
 * The package entry `kontiki/testing`: tests state machines, and programs that use etcd.
 *
 * @module kontiki/testing
 */
export { OptionError } from 'kontiki/internal/base/options.js'
export type {
  ClusterSettings,
  DatabaseClusterSettings,
  MachineClusterSettings,
} from './cluster-settings.ts'
export type { DatabaseCluster, MachineCluster, SimulatedCluster } from './cluster-types.ts'
export { ClusterError } from './cluster-types.ts'
export { openCluster } from './open-cluster.ts'
export { startEtcd, type TestEtcd, type TestEtcdSettings } from './start-etcd.ts'
export type { SimulatedStore, StoreCluster, StoreClusterSettings } from './store-cluster.ts'
