/**
 * A small, fast gRPC server on plain sockets.
 *
 * @module @kontiki/grpc
 */
export type { Answer, MessageInParts } from './answers.ts'
export type { BidirectionalCall, Call, Method, ServerStreamingCall } from './call.ts'
export type { Limits } from './connection.ts'
export type { CallCounts, Durations } from './counts.ts'
export type { HeaderField } from './hpack.ts'
export {
  type ConnectionPlaces,
  type GrpcServer,
  type GrpcServerOptions,
  openGrpcServer,
} from './server.ts'
export { GrpcError, Status } from './status.ts'
