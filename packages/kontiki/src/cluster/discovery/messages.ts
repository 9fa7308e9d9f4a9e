/**
 * The probe that instances send to each other, as JSON inside AdminRequest and AdminResponse. Any
 * client could send a probe, so an instance only probes the sender back, and acts on the response.
 * A missing field gets a default, so that an instance finds a cluster of any release, and does not
 * bootstrap a second one beside it.
 */
import { hostAndPort, isName, isServerName, serversMax } from '../../base/server-address.ts'
import type { LogIndex, ServerId } from '../../consensus/raft/index.ts'
import type { InitialMember } from '../../consensus/storage/index.ts'

/** The longest list of addresses. Each server can have one for IPv4 and one for IPv6. */
export const addressesMax: number = 2 * serversMax

/** The names by which an instance identifies its cluster. A missing name is ''. */
export interface ClusterNames {
  /** The setting `clusterName`. */
  readonly clusterName: string
  /** The full DNS name in the setting `discover`. */
  readonly dnsName: string
}

/** What an instance reports about itself. */
export interface InstanceInfo extends ClusterNames {
  readonly id: ServerId
  readonly incarnation: number
  /** Distinguishes two processes with copies of one directory. */
  readonly startId: number
  readonly address: string
  /** The cluster's id; '' until the instance has bootstrapped or joined a cluster. */
  readonly clusterId: string
  /** The initial members of its cluster, if the instance is one of them. */
  readonly founders: readonly InitialMember[] | null
  /** Identifies the backup that the directory was restored from, until a cluster exists. */
  readonly backup?: string
  /** The instance has a cluster, or has evidence that there is one. */
  readonly hasMetCluster: boolean
  /** See `ServerIdentity.isMigrated`. */
  readonly isMigrated: boolean
  readonly isLeader: boolean
  /** The instance is closing, or cannot participate any more. */
  readonly isLeaving: boolean
  /** The instance does not participate: it looks for clones, or has found one (clones.ts). */
  readonly isHeld: boolean
  /** The instance's `size` setting. */
  readonly size: number
}

/** The state of an instance's data directory. */
export interface DirectoryState {
  /** How often the directory was opened. */
  readonly starts: number
  /** The number of members in the newest configuration of the log. */
  readonly members: number
  readonly lastIndex: LogIndex
  /** An index that is certainly committed. */
  readonly committedIndex: LogIndex
}

/** The leader's report to one instance: whether that instance is ready, or may shut down. */
export interface Readiness {
  /** The highest log index that survives the loss of any one member; 0 if there is none. */
  readonly safeIndex: LogIndex
  /** For a voter: the highest log index that all working voters store; 0 without a majority. */
  readonly workingIndex: LogIndex
  /** Whether the closing instance may shut down now. */
  readonly mayLeave: boolean
  /** For a closing voter: a number that changes as learners catch up; 0 if none can replace it. */
  readonly progress: number
}

/** Whether the responder reaches the sender of a probe at the address that the sender reports. */
export interface Reachability {
  readonly address: string
  readonly isReached: boolean
}

export interface Probe {
  readonly info: InstanceInfo
  /** The sender's look-up lists the address to which the probe was sent. */
  readonly isListed: boolean
}

export interface ProbeResponse {
  readonly info: InstanceInfo
  readonly directory: DirectoryState
  /** The addresses of further instances. */
  readonly others: readonly string[]
  /** The leader's report; null unless the responder is the sender's leader. */
  readonly readiness: Readiness | null
  /** Whether the responder reaches the sender's address; null if it has not tried yet. */
  readonly reachability: Reachability | null
}

const probeJsonPrefix = '{"kind":"discover",'

export function encodeProbe({ info, isListed }: Probe): string {
  return JSON.stringify({ kind: 'discover', card: info, isListed })
}

/** Parses a probe. Returns null if the JSON is another request. */
export function parseProbe(json: string): Probe | null {
  const { card, isListed } = json.startsWith(probeJsonPrefix) ? parseFields(json) : fieldsOf(null)
  const info = parseInfo(card)
  return info && { info, isListed: isListed !== false }
}

export function encodeProbeResponse({ info, readiness, ...rest }: ProbeResponse): string {
  return JSON.stringify({ card: info, outlook: readiness, ...rest })
}

/** Returns null if the text is not a valid response. */
export function parseProbeResponse(json: string): ProbeResponse | null {
  const { card, directory, others, outlook, reachability } = parseFields(json)
  const info = parseInfo(card)
  const readiness = parseReadiness(outlook)
  if (info === null || !isListOf(others, isAddress)) return null
  if (readiness === null && outlook !== null) return null
  const { starts, members, lastIndex, committedIndex } = fieldsOf(directory)
  const { address, isReached } = fieldsOf(reachability)
  return {
    info,
    directory: {
      starts: countOrZero(starts),
      members: countOrZero(members),
      lastIndex: countOrZero(lastIndex),
      committedIndex: countOrZero(committedIndex),
    },
    others,
    readiness,
    reachability: isAddress(address) ? { address, isReached: isReached === true } : null,
  }
}

function parseReadiness(value: unknown): Readiness | null {
  const { safeIndex, workingIndex, mayLeave, progress } = fieldsOf(value)
  if (typeof safeIndex !== 'number' || typeof mayLeave !== 'boolean') return null
  return {
    safeIndex,
    workingIndex: countOrZero(workingIndex),
    mayLeave,
    progress: countOrZero(progress),
  }
}

function parseInfo(value: unknown): InstanceInfo | null {
  const fields = fieldsOf(value)
  const { clusterId, founders, hasMetCluster, isMigrated, isLeader, isLeaving } = fields
  const { clusterName = '', dnsName = '' } = fields
  if (!isInitialMember(value) || typeof clusterId !== 'string' || !isName(clusterId)) return null
  if (founders !== null && !isListOf(founders, isInitialMember)) return null
  if (!isBoolean(hasMetCluster) || !isBoolean(isMigrated) || !isBoolean(isLeader)) return null
  if (!isBoolean(isLeaving) || !isNameOrEmpty(clusterName) || !isNameOrEmpty(dnsName)) return null
  const { id, incarnation, address } = value
  return {
    ...{ id, incarnation, address, clusterId, founders, clusterName, dnsName },
    ...{ hasMetCluster, isMigrated, isLeader, isLeaving, isHeld: fields.isHeld === true },
    ...(typeof fields.backup === 'string' && isName(fields.backup) && { backup: fields.backup }),
    startId: countOrZero(fields.startId),
    size: countOrZero(fields.size),
  }
}

function isInitialMember(value: unknown): value is InitialMember {
  const { id, incarnation, address } = fieldsOf(value)
  return (
    typeof id === 'string' && isServerName(id) && countOrZero(incarnation) > 0 && isAddress(address)
  )
}

/** Returns 0 for anything but a positive integer. */
function countOrZero(value: unknown): number {
  return Number.isSafeInteger(value) ? Math.max(0, value as number) : 0
}

function isBoolean(value: unknown): value is boolean {
  return typeof value === 'boolean'
}

function isNameOrEmpty(value: unknown): value is string {
  return typeof value === 'string' && (value === '' || isServerName(value))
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

function parseFields(json: string): Fields {
  try {
    return fieldsOf(JSON.parse(json))
  } catch {
    return {}
  }
}
