/** The client without sockets and promises, used by the library, the simulator and the programs. */

export type { KontikiErrorCode, Outcome } from '../base/errors.ts'
export { KontikiError } from '../base/errors.ts'
export type { Channel, ChannelEvents, OpenChannel } from './channel.ts'
export { channelsOver } from './channel.ts'
export type {
  CallOptions,
  Cancel,
  ClientParts,
  OperationOptions,
  QueryOptions,
  RequestOptions,
} from './client-core.ts'
export { ClientCore } from './client-core.ts'
export { noticeClusterChange, restrictToCluster } from './cluster-checks.ts'
export type { GivenServer } from './leader-search.ts'
export { withMemberProof, withPassword } from './login.ts'
export type { MembershipGoal, MembershipStep } from './membership-plan.ts'
export { nextMembershipStep, planAddition } from './membership-plan.ts'
export type { RequestResult, ResultOf } from './operation.ts'
export type { ClientOptions } from './options.ts'
export { checkTime, clientOptions, defaultClientOptions } from './options.ts'
export type { ClientEvent, Trace } from './trace.ts'
export { describeClientEvent } from './trace.ts'
