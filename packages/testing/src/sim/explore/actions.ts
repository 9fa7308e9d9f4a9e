/** Everything that the explorer can do to one server, and how a trace describes it. */
import {
  describeMessage,
  type Message,
  type Milliseconds,
  type ReadConsistency,
  type ReadId,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'

/** A client's query, which a follower forwards with its own term, as the library does. */
interface ForwardedQuery {
  readonly kind: 'forwardedQuery'
  readonly from: ServerId
  readonly to: ServerId
  readonly term: Term
  readonly requestId: ReadId
}

/** Anything that the network carries. */
export type Packet = Message | ForwardedQuery

/** Time passes on all servers at once. */
export interface Elapse {
  readonly kind: 'elapse'
  readonly ms: Milliseconds
  /** The server whose clock is as slow as `leaseClockDriftMax` allows. */
  readonly slow?: ServerId
  /** The server that is paused meanwhile, together with its clock. */
  readonly paused?: ServerId
}

export interface Write {
  readonly kind: 'write'
  /** One letter. Its character code is also the ticket of a forwarded command. */
  readonly command: string
  /** The follower that has forwarded the command, and may receive a commit offer. */
  readonly via?: ServerId | undefined
}

export interface Change {
  readonly kind: 'change'
  readonly voters: readonly ServerId[]
  readonly learners: readonly ServerId[]
  readonly incarnations?: Readonly<Record<ServerId, number>>
}

/** The actions without parameters, and their descriptions. */
const simpleActions = {
  timeout: 'reaches its election timeout',
  heartbeat: 'sends heartbeats',
  save: 'completes its oldest save',
  storeChunk: 'stores a chunk of a snapshot',
  beginSnapshot: 'begins to write a snapshot',
  snapshot: 'completes a snapshot',
  stepDown: 'is suspended, and resumes as a follower',
  batch: 'processes its next two inputs in one batch',
  fillDisk: 'runs out of disk space',
  reportCommitted: 'reads the applied index from the files of its state machine',
  restart: 'crashes and restarts',
  rebuildLog: 'loses its log, and restarts in a rebuild term',
  rejoin: 'restarts with a stale log that lacks its last entry, and resumes in a rebuild term',
  forgetLog: 'loses its log, and restarts in the same term',
  replaceDisk: 'restarts with an empty data directory',
} as const

export type SimpleActionKind = keyof typeof simpleActions

export type Action =
  | { readonly kind: SimpleActionKind }
  | { readonly kind: 'receive'; readonly packet: Packet }
  | { readonly kind: 'read'; readonly readId: ReadId; readonly consistency: ReadConsistency }
  | { readonly kind: 'forwardQuery'; readonly readId: ReadId; readonly to: ServerId }
  | { readonly kind: 'transfer'; readonly to: ServerId }
  | { readonly kind: 'disconnect'; readonly from: ServerId }
  | { readonly kind: 'arriving'; readonly peer: ServerId }
  | Write
  | Change
  | Elapse

/** Describes an action in one line. A replay identifies the action by this text. */
export function describeAction(server: ServerId, action: Action): string {
  if (action.kind !== 'elapse') return `server ${server} ${predicateOf(action)}`
  const slow = action.slow === undefined ? '' : `, with a slow clock on server ${action.slow}`
  const paused = action.paused === undefined ? '' : `, while server ${action.paused} is paused`
  return `${action.ms} ms pass${slow}${paused}`
}

function predicateOf(action: Exclude<Action, Elapse>): string {
  switch (action.kind) {
    case 'receive':
      return `receives from ${action.packet.from}: ${describePacket(action.packet)}`
    case 'read':
      return `begins ${action.consistency} read ${action.readId}`
    case 'forwardQuery':
      return `begins read ${action.readId}, and forwards it to ${action.to}`
    case 'transfer':
      return `begins a leadership transfer to ${action.to}`
    case 'disconnect':
      return `loses its connection from ${action.from}`
    case 'arriving':
      return `notices a slow transfer on its connection with ${action.peer}`
    case 'write':
      return `accepts the command "${action.command}" from ${action.via ?? 'a client'}`
    case 'change':
      return `changes the members to ${describeChange(action)}`
    default:
      return simpleActions[action.kind]
  }
}

function describeChange({ voters, learners, incarnations = {} }: Change): string {
  const parts = [`voters ${voters.join(' ')}`]
  if (learners.length > 0) parts.push(`learners ${learners.join(' ')}`)
  for (const [id, number] of Object.entries(incarnations)) {
    parts.push(`incarnation ${number} of ${id}`)
  }
  return parts.join(', ')
}

export function describePacket(packet: Packet): string {
  if (packet.kind === 'forwardedQuery') return `Query term=${packet.term} read=${packet.requestId}`
  const parts = [describeMessage(packet)]
  if ('requestId' in packet) parts.push(`id=${packet.requestId}`)
  if (packet.kind === 'appendEntriesResponse' && packet.durableIndex !== undefined) {
    parts.push(`durable=${packet.durableIndex}`)
  }
  return parts.join(' ')
}
