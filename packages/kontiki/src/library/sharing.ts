/** The ways to share a server with other processes, threads and calls. */
export { type Sharing, statusIn } from './directory-holder.ts'
export { openDiskServer, openDiskThread } from './disk-thread.ts'
export { MemberThread, openThread, refuseInMemberThread } from './member-thread.ts'
export { openOrAttach, type RemoteParts, RemoteServer } from './remote-server.ts'
export { serveThread } from './serve-thread.ts'
