/**
 * A server as a member of its cluster: its data directory, its identity and its connections to
 * peers.
 */

export { clusterExistsMarkerName } from '../storage/index.ts'
export { clusterIdOf } from './cluster-identity.ts'
export {
  indexAfterRestore,
  revisionIn,
  snapshotAfter,
  storeHeaderIn,
  withRevision,
  withStoreHeader,
} from './continuation.ts'
export type { DataPlan, MemberData, Start } from './data.ts'
export { openData, withStorage } from './data.ts'
export type { DataParts } from './directory.ts'
export type { FailedSyncRecord, FolderPort } from './machine-folders.ts'
export { MachineFolders, machinesFolder } from './machine-folders.ts'
export { ClusterMember } from './member.ts'
export type { MemberParts, MemberPlan, Migration, ReleaseCheck } from './parts.ts'
export type { KnownPeer, PeerTransportOptions, RefusedServer } from './peer-transport.ts'
export { defaultBackoff, PeerTransport } from './peer-transport.ts'
export { backupMark } from './skip.ts'
