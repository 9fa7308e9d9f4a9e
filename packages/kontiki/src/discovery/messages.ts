/**
 * The one question that instances ask each other, as JSON inside AdminRequest and AdminResponse.
 * Any client could send a question, so the info in it is only a reason to ask back. Instances act
 * on the infos in answers.
 */
import { hostAndPort, isName, isServerName, serversMax } from '../base/server-address.ts'
import type { LogIndex, ServerId } from '../raft/index.ts'
import type { Founder } from '../storage/index.ts'

/** Each server can have an address for IPv4 and one for IPv6. */
export const addressesMax: number = 2 * serversMax

/** What an instance reports about itself. */
export interface InstanceInfo {
  readonly id: ServerId
  readonly incarnation: number
  readonly address: string
  /** '' until it has founded or joined a cluster. */
  readonly clusterId: string
  /** The founders of its cluster, if it is one of them. */
  readonly founders: readonly Founder[] | null
  /** It has a cluster, or has evidence that there is one. */
  readonly hasMetCluster: boolean
  /** See `ServerIdentity.isMigrated`. */
  readonly isMigrated: boolean
  readonly isLeader: boolean
  /** It is closing, or cannot take part any more. */
  readonly isLeaving: boolean
}

/** What the leader tells one instance. */
export interface Readiness {
  /** Up to this entry, the cluster can lose any member and continue; 0 if it cannot. */
  readonly safeIndex: LogIndex
  /** The instance is closing, and has no reason to wait. */
  readonly mayLeave: boolean
}

export interface ProbeResponse {
  readonly info: InstanceInfo
  /** The addresses of further instances. */
  readonly others: readonly string[]
  /** Null unless the leader of the asking instance answers. */
  readonly readiness: Readiness | null
}

const questionStart = '{"kind":"discover",'

export function encodeProbe(info: InstanceInfo): string {
  return JSON.stringify({ kind: 'discover', card: info })
}

/** Returns the info in a question; null for any other request. */
export function parseProbe(json: string): InstanceInfo | null {
  const info = json.startsWith(questionStart) ? fieldsIn(json).card : null
  return isInstanceInfo(info) ? info : null
}

export function encodeProbeResponse({ info, others, readiness }: ProbeResponse): string {
  return JSON.stringify({ card: info, others, outlook: readiness })
}

/** Returns null if the text is no valid answer. */
export function parseProbeResponse(json: string): ProbeResponse | null {
  const { card: info, others, outlook: readiness } = fieldsIn(json)
  if (!isInstanceInfo(info) || !isListOf(others, isAddress)) return null
  if (readiness === null) return { info, others, readiness }
  const { safeIndex, mayLeave } = fieldsOf(readiness)
  if (typeof safeIndex !== 'number' || typeof mayLeave !== 'boolean') return null
  return { info, others, readiness: { safeIndex, mayLeave } }
}

function isInstanceInfo(value: unknown): value is InstanceInfo {
  const { clusterId, founders, hasMetCluster, isMigrated, isLeader, isLeaving } = fieldsOf(value)
  return (
    isInstance(value) &&
    typeof clusterId === 'string' &&
    isName(clusterId) &&
    (founders === null || isListOf(founders, isInstance)) &&
    [hasMetCluster, isMigrated, isLeader, isLeaving].every((one) => typeof one === 'boolean')
  )
}

function isInstance(value: unknown): value is Founder {
  const { id, incarnation, address } = fieldsOf(value)
  const isIncarnation = Number.isSafeInteger(incarnation) && Number(incarnation) > 0
  return typeof id === 'string' && isServerName(id) && isIncarnation && isAddress(address)
}

function isAddress(value: unknown): value is string {
  return typeof value === 'string' && hostAndPort(value) !== null
}

function isListOf<Item>(value: unknown, isItem: (one: unknown) => one is Item): value is Item[] {
  return Array.isArray(value) && value.length <= addressesMax && value.every(isItem)
}

type Fields = Readonly<Record<string, unknown>>

function fieldsOf(value: unknown): Fields {
  return Object(value)
}

function fieldsIn(json: string): Fields {
  try {
    return fieldsOf(JSON.parse(json))
  } catch {
    return {}
  }
}
