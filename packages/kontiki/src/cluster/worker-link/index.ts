/**
 * How other processes, threads and calls reach a host, and which of them takes over. It uses only
 * ports, so the simulator runs it too. See docs/decisions/0027-workers-share-a-member.md.
 */
export { Attachment } from './attachment.ts'
export type { SharedIdentity, WorkerReport } from './frames.ts'
export { attach, channelsThrough, type HostLink, ownMember, sendRequest } from './host-link.ts'
export { connectInProcess } from './in-process.ts'
export { fetchState } from './state-copies.ts'
export { type Sharing, Workers } from './workers.ts'
