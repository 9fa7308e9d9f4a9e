/** The interfaces between a server and its environment: clock, network, disk and storage. */
export type { Clock } from './clock.ts'
export * from './connections.ts'
export type { Disk, DiskFile, ReadableDisk, ReadFile, TemporaryFile } from './disk.ts'
export { temporarySuffix } from './disk.ts'
export * from './server-connections.ts'
export * from './snapshot-store.ts'
export type { Recovered, SaveBatch, Space, Storage } from './storage.ts'
export type { Lane, Receive, Source, Transport } from './transport.ts'
