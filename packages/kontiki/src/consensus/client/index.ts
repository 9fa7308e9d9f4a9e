/** The client without sockets and promises, used by the library, the simulator and the programs. */
export { type Channel, type ChannelEvents, channelsOver, type OpenChannel } from './channel.ts'
export {
  type CallOptions,
  type Cancel,
  ClientCore,
  type ClientParts,
  type RequestOptions,
} from './client-core.ts'
export { noticeClusterChange, restrictToCluster } from './cluster-checks.ts'
export type { GivenServer } from './leader-search.ts'
export { withMemberProof, withPassword } from './login.ts'
export {
  type MembershipGoal,
  type MembershipStep,
  nextMembershipStep,
  planAddition,
} from './membership-plan.ts'
export type { RequestResult, ResultOf } from './operation.ts'
export { type ClientOptions, checkTime, clientOptions, defaultClientOptions } from './options.ts'
export { type ClientEvent, describeClientEvent, type Trace } from './trace.ts'
