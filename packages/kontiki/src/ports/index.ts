/** The interfaces between a server and its environment: clock, network, disk and storage. */
export type { Clock } from './clock.ts'
export type {
  ArrivalPlace,
  Connection,
  ConnectionEvents,
  ConnectionHandlers,
  Dialer,
  Listener,
} from './connections.ts'
export { pingEveryBytes, progressPongEveryMs } from './connections.ts'
export type { Disk, DiskFile, ReadableDisk, ReadFile, TemporaryFile } from './disk.ts'
export { temporarySuffix } from './disk.ts'
export type {
  BootRecord,
  ConnectionProblem,
  Hello,
  ListenerDecision,
  Objection,
  Refusal,
  RefusalCode,
  ServerConnection,
  ServerConnectionEvents,
  ServerDialer,
  ServerIdentity,
  ServerListener,
  Standing,
  Welcome,
} from './server-connections.ts'
export { noBoot, refusalCodes, serverSilenceMaxMs } from './server-connections.ts'
export type {
  SnapshotChunk,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
} from './snapshot-store.ts'
export type { Recovered, SaveBatch, Space, Storage } from './storage.ts'
export type { Lane, Receive, Source, Transport } from './transport.ts'
