/** The messages between servers and clients, their protobuf encoding, and their validation. */
export {
  type AdminAnswer,
  type AdminQuestion,
  type ChangeQuestion,
  type Member,
  type MemberPart,
  type MembersAnswer,
  type ObservedAnswer,
  parseAdminQuestion,
  type SnapshotAnswer,
} from './admin-messages.ts'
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
export {
  type Backlog,
  type ClientMessage,
  type ClientMethod,
  type ClientRequestMessage,
  type ClientResponseMessage,
  type Consistency,
  clientMethods,
  clientQueryRequest,
  clientQueryResponse,
  clientRequest,
  clientResponse,
  type Failure,
  type LeaderHint,
  type LoggedRequest,
  noBacklog,
  type RequestFields,
  type RequestOf,
  type ResponseOf,
  type ResultFields,
  type Status,
  type WatchFlags,
  withBacklog,
} from './client-methods.ts'
export type { DigestMark, DigestReport, MarksReport, ResultsReport } from './digest-reports.ts'
export {
  appendEntriesOverheadMax,
  clientInvalidReasons,
  commandNameBytesMax,
  decodeEnvelope,
  decodeFromClient,
} from './envelope.ts'
export { putVarint, varintLength } from './fast-fields.ts'
export { StrictReader } from './protobuf-reader.ts'
export {
  type Decoded,
  decodeDatagram,
  decodeFromReplica,
  encodeCommand,
  encodeDigestReport,
  encodeMessage,
  encodeStateMessage,
  type InvalidReason,
  invalidReasons,
  isText,
  MessageEncoder,
  type StateMessage,
  sizeOfEntry,
} from './raft-codec.ts'
