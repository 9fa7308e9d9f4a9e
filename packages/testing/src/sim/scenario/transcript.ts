/**
 * The output of a scenario: a line for each delivered message and for each action of a server, such
 * as `1→2  AppendEntriesRequest …` and `2    became leader …`. Long lists of entries and long
 * commands are abbreviated. Also here: `show`, and the observer that checks a run.
 */

import { unreachable } from 'kontiki/internal/base/assert.js'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { counted } from 'kontiki/internal/base/counted.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import {
  configuration,
  describeEntry,
  describeMessage,
  type Entry,
  type Message,
  type Milliseconds,
  type Peer,
  type RaftState,
  type ServerId,
  type Snapshot,
} from 'kontiki/internal/consensus/raft/index.js'
import { type CheckedServer, Checkers } from '../checkers/index.ts'
import { formatTerms, type Sight } from './commands.ts'
import type { ManualNetwork, RoutedMessage } from './network.ts'
import { type ScenarioServer, stateToPersist } from './server.ts'

/** Lists with more entries than this show only the first two, the last and the total count. */
const entriesShownMax = 4

/** Longer commands are shortened to their beginning and their length. */
const charactersShownMax = 24

export class Transcript<M extends RoutedMessage = Message> {
  readonly #describeMessage: (message: M) => string
  readonly #subjectWidth: number
  readonly #lines: string[] = []
  /** Suppresses all output. */
  isMuted = false
  /** Leaves out messages, and consecutive repetitions of a server's action. */
  isBrief = false
  readonly #lastLineByServer = new Map<ServerId, string>()

  constructor(ids: readonly ServerId[], describe: (message: M) => string) {
    this.#describeMessage = describe
    this.#subjectWidth = 2 * Math.max(...ids.map((id) => id.length)) + 1
  }

  /** Writes a line about a server's action. */
  say(id: ServerId, what: string): void {
    if (this.isBrief && this.#lastLineByServer.get(id) === what) return
    this.#lastLineByServer.set(id, what)
    this.#addLine(id, what)
  }

  /** Writes a line about a message, with a remark about what happened to it. */
  message(message: M, remark: string): void {
    if (this.isBrief) return
    const text = this.#describeMessage(message)
    this.#addLine(`${message.from}→${message.to}`, remark === '' ? text : `${text}  (${remark})`)
  }

  /** Returns the lines written since the last call. */
  take(): string[] {
    return this.#lines.splice(0)
  }

  #addLine(subject: string, text: string): void {
    if (!this.isMuted) this.#lines.push(`${subject.padEnd(this.#subjectWidth)}  ${text}`)
  }
}

export function describeForTranscript(message: Message): string {
  if (message.kind !== 'appendEntriesRequest') return describeMessage(message)
  // Format the entries separately, because `describeMessage` would list each one in full.
  const bare = describeMessage({ ...message, entries: [] })
  return bare.replace('entries=[]', `entries=[${describeEntries(message.entries)}]`)
}

/** Formats entries: `2@1 noop, 3@1 "x"`, or `2@1 noop, 3@1 "x", … 40@1 "y": 39 entries`. */
export function describeEntries(entries: readonly Entry[]): string {
  const described = entries.map(describeBriefly)
  if (entries.length <= entriesShownMax) return described.join(', ')
  const [first, second] = described
  return `${first}, ${second}, … ${described.at(-1)}: ${entries.length} entries`
}

/** Formats an entry: `2@1 noop`, `2@1 "x"`, or only `2@1` if the scenario gave only a term. */
function describeBriefly(entry: Entry): string {
  const { index, term, kind, command } = entry
  const place = `${index}@${term}`
  if (kind === 'configuration') return describeEntry(entry)
  if (kind === 'noop') return `${place} noop`
  const text = utf8Decode(command)
  if (text === null) return `${place} (${command.length} bytes)`
  if (text === place) return place
  return `${place} ${describeText(text)}`
}

/** Formats a command in quotes. A long one is shortened to its beginning and its length. */
export function describeText(text: string): string {
  if (text.length <= charactersShownMax) return `"${text}"`
  return `"${text.slice(0, charactersShownMax / 2)}…" of ${text.length} bytes`
}

/**
 * Formats durable state: `term 2, votedFor 1, log 1,1,2`, or `snapshot 3@1, log 2` if three entries
 * are covered by a snapshot.
 */
export function describeDurable({ currentTerm, votedFor, entries, snapshot }: Recovered): string {
  const terms = formatTerms(entries.map((entry) => entry.term))
  const covered = snapshot == null ? '' : `snapshot ${formatLastEntry(snapshot)}, `
  return `term ${currentTerm}, votedFor ${votedFor ?? 'none'}, ${covered}log ${terms}`
}

/** Returns what `show` writes about a server. */
export function linesOf(sight: Exclude<Sight, 'messages'>, server: ScenarioServer): string[] {
  switch (sight) {
    case 'state':
      return [stateLine(server)]
    case 'disk': {
      const pending = server.disk.pending
      const waiting = pending === 0 ? '' : `; ${counted(pending, 'save')} in progress`
      return [`has saved ${describeDurable(server.durable())}${waiting}`]
    }
    case 'log': {
      const { log } = server.running.state
      const entries = describeEntries(log.slice(log.firstIndex, log.lastIndex + 1)) || 'empty'
      return [log.baseIndex === 0 ? entries : `${entries}; dropped through ${log.baseIndex}`]
    }
    case 'peers':
      return peerLines(server.running.state)
    case 'timers':
      return [timerLine(server.running.state, server.clock.now())]
    default:
      return unreachable(sight)
  }
}

function stateLine(server: ScenarioServer): string {
  const { state } = server
  if (state === null) return `down, with ${describeDurable(server.durable())} on its disk`
  const role = server.isSuspended ? `suspended ${state.role.kind}` : roleOf(state)
  return `${role}, ${describeDurable(stateToPersist(state))}, commitIndex ${state.commitIndex}`
}

function roleOf({ role }: RaftState): string {
  switch (role.kind) {
    case 'leader':
      return 'leader'
    case 'candidate':
      return `candidate with ${counted(role.votesGranted.size, 'vote')}`
    case 'preCandidate':
      return `pre-candidate with ${counted(role.votesGranted.size, 'vote')}`
    case 'follower':
      return role.leaderId === null ? 'follower' : `follower of ${role.leaderId}`
  }
}

function peerLines({ role }: RaftState): string[] {
  if (role.kind !== 'leader') return ['has no peers, because it is not the leader']
  return [...role.peers.values()].map((peer) => {
    const { id, nextIndex, matchIndex, inflight } = peer
    const place = `nextIndex ${nextIndex}, matchIndex ${matchIndex}`
    const requests = counted(inflight.requests.length, 'request')
    return `sees ${id}: ${place}, ${replicationModeText(peer)}, ${requests} unanswered`
  })
}

function replicationModeText(peer: Peer): string {
  if (peer.forgetful) return 'forgetful'
  return peer.streaming ? 'streaming' : 'probing'
}

function timerLine({ role, electionDeadline }: RaftState, now: Milliseconds): string {
  const what = role.kind === 'leader' ? 'sends heartbeats' : 'starts an election'
  const deadline = role.kind === 'leader' ? role.heartbeatDeadline : electionDeadline
  return `${what} in ${(deadline - now).toFixed(1)} ms`
}

/** Writes all messages in flight, in the order in which they were sent. */
export function showMessages<M extends RoutedMessage>(
  network: ManualNetwork<M>,
  transcript: Transcript<M>,
): void {
  const places = new Map<string, number>()
  for (const datagram of network.datagrams) {
    const link = `${datagram.from}→${datagram.to}`
    const place = (places.get(link) ?? 0) + 1
    places.set(link, place)
    const name = datagram.name === null ? '' : `, "${datagram.name}"`
    const held = network.isHeld(datagram) ? ', held' : ''
    transcript.message(datagram.message, `#${place}${name}${held}`)
  }
}

/** Formats the last entry that a snapshot covers: `5@2`. */
export function formatLastEntry({ lastIndex, lastTerm }: Snapshot): string {
  return `${lastIndex}@${lastTerm}`
}

// The observer of a run. An error that it throws ends the scenario at the line of the current
// command. By default the observer is the checkers, so every scenario is checked against all of
// Raft's invariants.

/**
 * Receives every event of a scenario, with the interface of `Checkers`. A message counts as sent
 * even if it is lost later. Forged messages are not reported.
 */
export type ScenarioObserver = Pick<
  Checkers,
  | 'saving'
  | 'saved'
  | 'restarted'
  | 'sent'
  | 'applied'
  | 'restored'
  | 'snapshotDurable'
  | 'afterEvent'
>

/** Creates an observer before the first server starts. */
export type Observe = (
  views: readonly CheckedServer[],
  initialVoters: readonly ServerId[],
) => ScenarioObserver

export const underAllInvariants: Observe = (views, initialVoters) =>
  new Checkers(views, { initialConfiguration: configuration(initialVoters) })

/** Creates the checkers for scenarios with forged messages. They skip the checks of votes. */
export const forgeryCheckers: Observe = (views, initialVoters) =>
  new Checkers(views, { initialConfiguration: configuration(initialVoters), mayForge: true })

/** An observer that checks nothing. */
export const unobserved: ScenarioObserver = {
  saving: () => {},
  saved: () => {},
  restarted: () => {},
  sent: () => {},
  applied: () => {},
  restored: () => {},
  snapshotDurable: () => {},
  afterEvent: () => {},
}
