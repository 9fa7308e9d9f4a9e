/**
 * Lets several processes, threads and calls use one server, and runs a server in a worker thread.
 */
export { channelsViaDataDir, shareServer, statusIn } from './directory-holder.ts'
export { MemberThread, openThread, refuseInMemberThread } from './member-thread.ts'
export { openOrAttach, type RemoteParts, RemoteServer } from './remote-server.ts'
export { serveThread, type ThreadCalls } from './serve-thread.ts'
export {
  type MachineRecipe,
  machineRecipes,
  type OfferingThread,
  type ThreadedMember,
} from './thread-offers.ts'
