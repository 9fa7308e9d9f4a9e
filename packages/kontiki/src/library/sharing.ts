/** The ways to share a server with other processes, threads and calls. */
export { AttachedServer, AttachedServer as RemoteServer, openOrAttach } from './attached-server.ts'
export { Holder } from './directory-holder.ts'
export { type SharedIdentity, type SharedIdentity as Sharing, shareServer } from './workers.ts'
