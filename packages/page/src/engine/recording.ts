/**
 * What the page shows, as plain data: the state of all servers after each event, the messages, and
 * the story. A simulation produces it (session.ts), and the page only draws it. Everything here can
 * be sent between threads.
 */

/** The cluster after an event. Unchanged servers reuse the previous moment's objects. */
export interface Moment {
  /** Milliseconds since the beginning. Each moment is later than the one before it. */
  readonly time: number
  /** What happened, in a few words: "s2 receives AppendEntries from s1". */
  readonly what: string
  readonly servers: readonly ServerView[]
  /** The id of the message that arrived in this event; null for other kinds of events. */
  readonly arrived: number | null
  /** Ids of the messages in flight: see {@link Flight}. */
  readonly inFlight: readonly number[]
  /** Links that lose all messages, as `1→2`, one direction each. */
  readonly cut: readonly string[]
  /** The sentences that this event adds to the story. */
  readonly news: readonly News[]
  /** The heading of the script's chapter that this event belongs to; absent outside a script. */
  readonly chapter?: string | undefined
  /** The guarantee that this event broke, which ends the run; null if there is none. */
  readonly breach: Breach | null
}

/** A server, with the names of Figure 3.1. */
export interface ServerView {
  readonly id: string
  /** `waiting` means that a real server belongs to no cluster yet. */
  readonly status: 'running' | 'waiting' | 'paused' | 'stopped' | 'unreachable'
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader'
  readonly currentTerm: number
  readonly votedFor: string | null
  readonly leaderId: string | null
  readonly commitIndex: number
  readonly lastApplied: number
  /** The index of the last entry that is durable on the server's disk. */
  readonly durableIndex: number
  /** Entries through this index are only in a snapshot. */
  readonly baseIndex: number
  /** The entries after `baseIndex`. */
  readonly log: readonly EntryView[]
  /** The servers that have voted for this candidate or leader. */
  readonly votes: readonly string[]
  /** On a leader: its replication state for each other server. */
  readonly peers: readonly PeerView[]
  readonly timer: TimerView | null
}

export interface EntryView {
  readonly index: number
  readonly term: number
  readonly kind: 'command' | 'noop' | 'configuration'
  readonly text: string
}

export interface PeerView {
  readonly id: string
  readonly nextIndex: number
  readonly matchIndex: number
}

/** An election timer. At the time `at`, `left` of its `length` milliseconds remained. */
export interface TimerView {
  readonly at: number
  readonly left: number
  readonly length: number
  /** False while a script decides when time passes. */
  readonly isRunning: boolean
}

/** A message, from when it is sent until it arrives or is lost. */
export interface Flight {
  readonly id: number
  readonly from: string
  readonly to: string
  readonly kind: 'request' | 'answer'
  /** Whether the message carries entries or a snapshot. */
  readonly isLoaded: boolean
  readonly term: number
  /** The whole message: "AppendEntriesRequest term=1 …". */
  readonly text: string
  readonly sentAt: number
  /** The time at which the message is due to arrive. */
  readonly dueAt: number
  /** When the message arrived or was lost; null while it is in flight. */
  readonly endedAt: number | null
  readonly isLost: boolean
}

/** A sentence of the story. */
export interface News {
  readonly text: string
  /** The plural form, for merging the sentences of several servers: "vote for s3 in term 2." */
  readonly pluralText: string | null
  /** The reason for the event, with its actual values; empty if the rule explains enough. */
  readonly why: string
  /** The rule that applied: see lessons/rules.ts. */
  readonly rule: string | null
  /** The servers and the entry that the sentence is about, which the page highlights. */
  readonly servers: readonly string[]
  readonly index: number | null
  readonly weight: 'chapter' | 'headline' | 'normal' | 'minor'
  /** The label of the event's marker on the timeline; null for no marker. */
  readonly label: string | null
  readonly term: number | null
  /** The protocol that the sentence is about; null if it is about both, or only Raft is shown. */
  readonly protocol: Protocol | null
}

export type Protocol = 'alpo' | 'raft'

export interface Breach {
  /** The name of the violated property: a guarantee of Figure 3.2, or another such as Progress. */
  readonly guarantee: string
  readonly text: string
  readonly servers: readonly string[]
  readonly index: number | null
}

/** The heading of the chapter that begins with this moment; null if none begins. */
export function chapterOf({ news: [first] }: Moment): string | null {
  return first?.weight === 'chapter' ? first.text : null
}

/** Whether a server runs and believes that it leads. */
export function isLeading({ role, status }: ServerView): boolean {
  return role === 'leader' && status === 'running'
}

/*
 * The ids of servers. If the page compares two protocols, each has its own servers, and their ids
 * begin with the name of the protocol: alpo/1 and raft/1.
 */

/** The protocol in an id; null if the page shows only Raft. */
export function protocolOf(id: string): Protocol | null {
  return (/^(\w+)\//.exec(id)?.[1] ?? null) as Protocol | null
}

/** Strips the protocol from a server id. Commands use such ids, and apply to both clusters. */
export function bareId(id: string): string {
  return id.replace(/^\w+\//, '')
}

/** The servers of each protocol, or all of them if there is only one. */
export function clustersOf<T extends { readonly id: string }>(servers: readonly T[]): T[][] {
  const protocols = new Set(servers.map(({ id }) => protocolOf(id)))
  return [...protocols].map((one) => servers.filter(({ id }) => protocolOf(id) === one))
}

/** Returns the script command that drops this message. `inFlight` must be oldest first. */
export function dropCommandFor(flight: Flight, inFlight: readonly Flight[]): string {
  const { from, to } = flight
  const place = inFlight.filter((one) => one.from === from && one.to === to).indexOf(flight) + 1
  const protocol = protocolOf(from)
  return `${protocol === null ? '' : `on ${protocol} `}drop ${bareId(from)}→${bareId(to)} #${place}`
}

/** Returns a server's display name. The ids 1, 2, 3 of scenarios become s1, s2, s3. */
export function nameOf(id: string): string {
  const own = bareId(id)
  return /^\d/.test(own) ? `s${own}` : own
}

/** Lists names: "s1", "s1 and s2", "s1, s2 and s3". */
export function namesOf(ids: readonly string[]): string {
  const names = ids.map(nameOf)
  const last = names.pop() ?? 'no server'
  return names.length === 0 ? last : `${names.join(', ')} and ${last}`
}

/** Whether `count` is more than half of `servers`. */
export function isMajority(count: number, servers: number): boolean {
  return count > servers / 2
}
