/** The interfaces between a server and its environment: clock, network, disk and storage. */
export type { Clock } from './clock.ts'
export {
  type ArrivalPlace,
  type Connection,
  type ConnectionEvents,
  type ConnectionHandlers,
  type Dialer,
  type Listener,
  pingEveryBytes,
  progressPongEveryMs,
} from './connections.ts'
export {
  type Disk,
  type DiskFile,
  type ReadableDisk,
  type ReadFile,
  type TemporaryFile,
  temporarySuffix,
} from './disk.ts'
export {
  type BootRecord,
  type ConnectionProblem,
  type Hello,
  type ListenerDecision,
  noBoot,
  type Objection,
  type Refusal,
  type RefusalCode,
  refusalCodes,
  type ServerConnection,
  type ServerConnectionEvents,
  type ServerDialer,
  type ServerIdentity,
  type ServerListener,
  type Standing,
  serverSilenceMaxMs,
  type Welcome,
} from './server-connections.ts'
export type {
  SnapshotChunk,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
} from './snapshot-store.ts'
export type { Recovered, SaveBatch, Space, Storage } from './storage.ts'
export type { Lane, Receive, Source, Transport } from './transport.ts'
