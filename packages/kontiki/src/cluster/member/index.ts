/**
 * A server as a member of its cluster: its data directory, its identity and its connections to
 * peers.
 */
export { clusterIdOf } from './cluster-identity.ts'
export { type DataPlan, type MemberData, openData, type Start, withStorage } from './data.ts'
export type { DataParts } from './directory.ts'
export {
  type FailedSyncRecord,
  type FolderPort,
  MachineFolders,
  machinesFolder,
} from './machine-folders.ts'
export { ClusterMember } from './member.ts'
export type { MemberParts, MemberPlan, Migration, ReleaseCheck, StoreFormats } from './parts.ts'
export {
  defaultBackoff,
  type KnownPeer,
  PeerTransport,
  type PeerTransportOptions,
  type RefusedServer,
} from './peer-transport.ts'
export { backupMark } from './skip.ts'
