/** Messages and their encoding, as other folders use them. */
export type {
  AdminAnswer,
  AdminQuestion,
  ChangeQuestion,
  Member,
  MemberPart,
  MembersAnswer,
  ObservedAnswer,
  SnapshotAnswer,
} from './admin-messages.ts'
export { parseAdminQuestion } from './admin-messages.ts'
export {
  clientMessageBytesMax,
  clientPayloadBytesMax,
  encodeClientMessage,
  explanationLengthMax,
  forwardedBytesMax,
  methodOf,
  requestOf,
  responseTo,
} from './client-codec.ts'
export type {
  ClientMessage,
  ClientMethod,
  ClientRequestMessage,
  ClientResponseMessage,
  Consistency,
  Failure,
  LeaderHint,
  LoggedRequest,
  RequestFields,
  RequestOf,
  ResponseOf,
  ResultFields,
  Status,
  WatchFlags,
} from './client-methods.ts'
export {
  type Backlog,
  clientMethods,
  clientQueryRequest,
  clientQueryResponse,
  clientRequest,
  clientResponse,
  noBacklog,
  withBacklog,
} from './client-methods.ts'
export type { DigestReport, StateReport } from './envelope.ts'
export {
  appendEntriesOverheadMax,
  clientInvalidReasons,
  commandNameBytesMax,
  decodeEnvelope,
  decodeFromClient,
} from './envelope.ts'
export { putVarint, varintLength } from './fast-fields.ts'
export { StrictReader } from './protobuf-reader.ts'
export type { Decoded, InvalidReason } from './raft-codec.ts'
export {
  decodeDatagram,
  decodeFromReplica,
  encodeCommand,
  encodeDigestReport,
  encodeMessage,
  encodeStateMessage,
  invalidReasons,
  isText,
  MessageEncoder,
  type StateMessage,
  sizeOfEntry,
} from './raft-codec.ts'
