/**
 * How other processes, threads and calls reach a host, and which of them takes over. It uses only
 * ports, so the simulator runs it too.
 *
 * Process managers start a new worker before they stop the old one. So a process that finds its
 * directory locked becomes a client of the holder, over the socket of the lock. That socket closes
 * exactly when the directory is free, so a takeover needs no timeout, and the directory's
 * permissions protect it. Each worker has its own session, which outlasts the holder, so its
 * commands are still applied once. Threads and further calls in one process exchange the same
 * frames.
 */
export { Attachment } from './attachment.ts'
export type { SharedIdentity, WorkerReport } from './frames.ts'
export { attach, channelsThrough, type HostLink, ownMember, sendRequest } from './host-link.ts'
export { connectInProcess } from './in-process.ts'
export { fetchState } from './state-copies.ts'
export { type Sharing, Workers } from './workers.ts'
