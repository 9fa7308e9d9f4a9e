/**
 * The requests that clients send to servers, in one table: the RPCs of Figure 6.1 (§6.3, §6.4), and
 * those for sessions, for a server's status and for administration. The types of the messages,
 * their encoding and checks (client-codec.ts), and the client's handling of responses follow from
 * it. CONTRIBUTING.md describes how to add a request.
 *
 * A request that programs make is a row here. A request that operators make is a kind of
 * `AdminQuestion`, sent as JSON in the row `admin` (admin-messages.ts).
 */
import type { LogIndex, ServerId } from '../raft/index.ts'

/** The definition of one client request and its response: a row of `clientMethods`. */
export interface ClientMethodRow {
  /** The protobuf messages are `<messages>Request` and `<messages>Response` in raft.proto. */
  readonly messages: string
  /** The name of the operation in error messages. */
  readonly title: string
  /**
   * - `log`: the leader answers, after it has applied the request's log entry.
   * - `leader`: the leader answers. The handler decides whether other servers answer too.
   * - `server`: every server answers for itself, so the response needs no leader hint.
   */
  readonly answeredBy: 'log' | 'leader' | 'server'
  /** True if the client may send the request again after a response was lost. */
  readonly isRepeatable: boolean
  /** The request's fields, named as in the .proto file but with a lowercase first letter. */
  readonly request: Readonly<Record<string, keyof FieldValues>>
  /** The response's fields, besides those of {@link ResponseHead}. */
  readonly response: Readonly<Record<string, keyof FieldValues>>
}

/** Maps the name of each field type to the TypeScript type of its values. */
export interface FieldValues {
  /** An integer up to 2^53 - 1. */
  readonly number: number
  /** The id of a session, from 1. In a response, it is 0 unless the status is `ok`. */
  readonly session: number
  /** Bytes. In a response, they are empty unless the status is `ok`. */
  readonly bytes: Uint8Array
  /** Like `bytes`, for a part of a file. It fills its message, so it is decoded without a copy. */
  readonly part: Uint8Array
  /** A string. In a response, it is empty unless the status is `ok`. */
  readonly text: string
  /** Text that a response with any status may contain. */
  readonly details: string
  readonly consistency: Consistency
  /** A boolean, which is false if the message lacks the field. */
  readonly flag: boolean
}

export const clientMethods = {
  /** Opens a session. */
  register: {
    messages: 'RegisterClient',
    title: 'opening a session',
    answeredBy: 'log',
    isRepeatable: true,
    request: {},
    response: {
      /** The id of the session: the index of its entry in the log. */
      clientId: 'session',
    },
  },
  /** A command that changes the state. In a session, it is applied exactly once. */
  command: {
    messages: 'Client',
    title: 'the command',
    answeredBy: 'log',
    isRepeatable: false,
    request: {
      /**
       * The session; 0 for a command without one, which cannot be repeated safely after an unknown
       * outcome.
       */
      clientId: 'number',
      /** The command's number in the session, ascending from 1; 0 without a session. */
      sequenceNum: 'number',
      /** The lowest sequence number without a response in this session; 0 without a session. */
      lowestUnanswered: 'number',
      command: 'bytes',
      /** For a forwarded command: the follower's name, and its `ticket` number; else '' and 0. */
      origin: 'text',
      ticket: 'number',
    },
    response: {
      /** The response of the state machine. */
      response: 'bytes',
      /** The index of the command's entry; 0 if the server does not know it. */
      index: 'number',
      /** How long committed entries wait for the server's state machine; 0 for a short time. */
      backlogMs: 'number',
      /** The part of `backlogMs` that this client may ignore, because others have caused it. */
      othersBacklogMs: 'number',
    },
  },
  /** A query that does not change the state. */
  query: {
    messages: 'ClientQuery',
    title: 'the query',
    answeredBy: 'leader',
    isRepeatable: true,
    request: {
      consistency: 'consistency',
      query: 'bytes',
      /** The follower that forwards the query, and its term; otherwise '' and 0. */
      origin: 'text',
      originTerm: 'number',
    },
    response: {
      response: 'bytes',
      /** The response reflects at least the entries up to this one; 0 unless the status is `ok`. */
      index: 'number',
    },
  },
  /** A query that waits until the state machine has something new. There is no time limit. */
  watch: {
    messages: 'Watch',
    title: 'the watch',
    answeredBy: 'server',
    isRepeatable: true,
    request: {
      /** An empty query cancels the waiting request with the same id. */
      query: 'bytes',
      /** The watch begins with this request, and may fail if the server has too many watches. */
      isFirst: 'flag',
      /** A lock, a task or a worker waits for the response. Such requests have their own limit. */
      isUrgent: 'flag',
    },
    response: {
      changes: 'bytes',
      /** With `overloaded`: the client should end the watch, instead of asking again. */
      isFinal: 'flag',
    },
  },
  /** Keeps a session from expiring while the client has no commands. */
  keepAlive: {
    messages: 'KeepAlive',
    title: 'keeping the session alive',
    answeredBy: 'log',
    isRepeatable: true,
    request: { clientId: 'session' },
    response: {},
  },
  /** Ends a session, so that the servers can discard its responses. */
  closeSession: {
    messages: 'CloseSession',
    title: 'closing the session',
    answeredBy: 'log',
    isRepeatable: true,
    request: { clientId: 'session' },
    response: {},
  },
  /** Asks for the status of the receiving server, as JSON. */
  status: {
    messages: 'Status',
    title: 'the status request',
    answeredBy: 'server',
    isRepeatable: true,
    request: {
      /** Asks only for `cluster.clusterId`. The full status can occupy a slow link for 300 ms. */
      isBrief: 'flag',
    },
    response: { json: 'text' },
  },
  /** An operator's request and its answer, as JSON: see admin-messages.ts. */
  admin: {
    messages: 'Admin',
    title: 'the request',
    answeredBy: 'leader',
    isRepeatable: false,
    request: { json: 'text' },
    response: { json: 'details' },
  },
  /** Reads a part of the receiving server's snapshot, for a backup. */
  readSnapshot: {
    messages: 'ReadSnapshot',
    title: 'reading the snapshot',
    answeredBy: 'server',
    isRepeatable: true,
    request: {
      /** The last entry that the snapshot covers; 0 for the latest snapshot. */
      lastIndex: 'number',
      offset: 'number',
    },
    response: {
      /** The last entry that the snapshot covers; 0 if the server no longer has it. */
      lastIndex: 'number',
      lastTerm: 'number',
      /** Size of the whole snapshot. */
      size: 'number',
      /** CRC-32 of the snapshot from its beginning to the end of this part. */
      checksum: 'number',
      /** The bytes from the offset on. Empty only at the end. */
      data: 'part',
    },
  },
  /** Authenticates the connection. After a failed login, its requests are `denied`. */
  login: {
    messages: 'Login',
    title: 'the login',
    answeredBy: 'server',
    isRepeatable: true,
    request: {
      /** The user's name. Empty for a cluster member, whose password proves its membership. */
      user: 'text',
      password: 'text',
    },
    response: {},
  },
} as const

/** The name of a client request: a key of the table `clientMethods`. */
export type ClientMethod = keyof typeof clientMethods

/**
 * The outcome of a request. `unknown`: the server lost its leadership while the request waited, and
 * the request may still take effect. `commandFailed`: the command was applied, and the state
 * machine threw. All others except `ok` guarantee that this attempt has had no effect, and will
 * have none.
 */
export type Status =
  | 'ok'
  | 'notLeader'
  | 'sessionExpired'
  | 'overloaded'
  | 'tooLarge'
  | 'unknown'
  | 'unavailable'
  | 'badRequest'
  | 'diskFull'
  | 'commandFailed'
  | 'denied'

/** How recent a response has to be: see ClientQueryRequest in packages/kontiki/proto/raft.proto. */
export type Consistency = 'linearizable' | 'lease' | 'stale'

/** The server to which the client should send the request instead. */
export interface LeaderHint {
  readonly id: ServerId
  /** The leader's address as `host:port`; '' if it is unknown. */
  readonly address: string
}

/** Why a request was not answered with `ok`. */
export interface Failure {
  readonly status: Exclude<Status, 'ok'>
  /** An optional description of the failure. */
  readonly message?: string
  readonly leaderHint?: LeaderHint | null
  /** Index of the request's log entry, if there is one. */
  readonly index?: LogIndex
  /** For a watch: the client should end it, instead of asking again. */
  readonly isFinal?: boolean
}

/* The message types, derived from `clientMethods`. */

type MethodRow<M extends ClientMethod> = (typeof clientMethods)[M]
type ValuesOf<Fields> = {
  readonly [Name in keyof Fields]: FieldValues[Fields[Name] & keyof FieldValues]
}

type WithOptionalFlags<Fields> = ValuesOf<Omit<Fields, FlagNames<Fields>>> &
  Partial<ValuesOf<Pick<Fields, FlagNames<Fields>>>>

type FlagNames<Fields> = {
  [Name in keyof Fields]: Fields[Name] extends 'flag' ? Name : never
}[keyof Fields]

/** The fields of a request that the caller supplies. Flags are optional. */
export type RequestFields<M extends ClientMethod> = M extends 'status' | 'watch'
  ? WithOptionalFlags<MethodRow<M>['request']>
  : ValuesOf<MethodRow<M>['request']>

/** The fields of a watch request beside its query. */
export type WatchFlags = Omit<RequestFields<'watch'>, 'query'>

/** The fields of a response that contain the result. */
export type ResultFields<M extends ClientMethod> = M extends 'command'
  ? Omit<ResponseFields<M>, keyof Backlog>
  : M extends 'watch'
    ? Omit<ResponseFields<M>, 'isFinal'>
    : ResponseFields<M>

type ResponseFields<M extends ClientMethod> = ValuesOf<MethodRow<M>['response']>

interface RequestHead<Kind> {
  readonly kind: Kind
  /** The sender's number for the request, a positive safe integer. The response contains it too. */
  readonly requestId: number
}

interface ResponseHead<Kind> extends RequestHead<Kind> {
  readonly status: Status
  /** A description of the failure; '' if there is none. */
  readonly message: string
}

type LeaderHintField<M extends ClientMethod> = MethodRow<M>['answeredBy'] extends 'server'
  ? unknown
  : { readonly leaderHint: LeaderHint | null }

/** The request of a method. */
export type RequestOf<M extends ClientMethod> = {
  [K in M]: RequestHead<`${Uncapitalize<MethodRow<K>['messages']>}Request`> & RequestFields<K>
}[M]

/** The response of a method. */
export type ResponseOf<M extends ClientMethod> = {
  [K in M]: ResponseHead<`${Uncapitalize<MethodRow<K>['messages']>}Response`> &
    LeaderHintField<K> &
    ResponseFields<K>
}[M]

/** The messages from clients to servers. */
export type ClientRequestMessage = RequestOf<ClientMethod>

/** The messages from servers to clients. */
export type ClientResponseMessage = ResponseOf<ClientMethod>

export type ClientMessage = ClientRequestMessage | ClientResponseMessage

/** The requests that go through the log. */
export type LoggedRequest = RequestOf<
  { [M in ClientMethod]: MethodRow<M>['answeredBy'] extends 'log' ? M : never }[ClientMethod]
>

/*
 * The four most frequent messages. All objects of a kind have the same shape, which keeps the code
 * that uses them fast. `requestOf` and `responseTo` in client-codec.ts create the other messages.
 */

export function clientRequest(
  requestId: number,
  clientId: number,
  sequenceNum: number,
  lowestUnanswered: number,
  command: Uint8Array,
  origin = '',
  ticket = 0,
): RequestOf<'command'> {
  const kind = 'clientRequest'
  return { kind, requestId, clientId, sequenceNum, lowestUnanswered, command, origin, ticket }
}

export function clientResponse(
  requestId: number,
  status: Status,
  response: Uint8Array,
  index: LogIndex,
  leaderHint: LeaderHint | null = null,
  message = '',
): ResponseOf<'command'> {
  return {
    kind: 'clientResponse',
    requestId,
    status,
    message,
    leaderHint,
    response,
    index,
    backlogMs: 0,
    othersBacklogMs: 0,
  }
}

/** What the response to a command reports about the wait for the state machine. */
export type Backlog = Pick<ResponseFields<'command'>, 'backlogMs' | 'othersBacklogMs'>

export const noBacklog: Backlog = { backlogMs: 0, othersBacklogMs: 0 }

/** Sets the backlog in the response to a command. */
export function withBacklog(
  response: ClientResponseMessage,
  { backlogMs, othersBacklogMs }: Backlog,
): ClientResponseMessage {
  if (backlogMs + othersBacklogMs === 0 || response.kind !== 'clientResponse') return response
  return { ...response, backlogMs, othersBacklogMs }
}

export function clientQueryRequest(
  requestId: number,
  consistency: Consistency,
  query: Uint8Array,
  origin = '',
  originTerm = 0,
): RequestOf<'query'> {
  return { kind: 'clientQueryRequest', requestId, consistency, query, origin, originTerm }
}

export function clientQueryResponse(
  requestId: number,
  status: Status,
  response: Uint8Array,
  index: LogIndex,
  leaderHint: LeaderHint | null = null,
  message = '',
): ResponseOf<'query'> {
  return { kind: 'clientQueryResponse', requestId, status, message, leaderHint, response, index }
}
