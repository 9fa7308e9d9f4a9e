/**
 * The commands on the standard input of a course server (C16). Results go to `write`, which is the
 * standard output. Messages about a command go to `say`, and not to the standard output.
 */

import type { Leader, Notice } from 'kontiki/internal/consensus/raft/index.js'
import { entryLine } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  clientInvalidReasons,
  type InvalidReason,
  invalidReasons,
} from 'kontiki/internal/consensus/wire/index.js'
import type { CourseServer } from './course-server.ts'

export interface ConsoleParts {
  readonly server: CourseServer
  /** Returns further counters, as `name: value` lines. */
  readonly moreCounters: () => readonly string[]
  /** Writes complete lines, including their line breaks. */
  readonly write: (text: string) => void
  readonly say: (text: string) => void
  readonly exit: () => void
}

/** Number of lines per write, for a long log. */
const linesAtOnce = 4096

const help = `print     show the state, the term, the vote, the leader and the indexes
log       show all entries as term,index,command; each leader adds one without a command
suspend   simulate a failure: receive messages without answering
resume    continue as a follower
counters  count the messages and commands received, forwarded and dropped
help      show this list
exit      stop the server
`

/** All commands, for completion and for the message about an unknown command. */
export const consoleCommands: readonly string[] = help
  .trimEnd()
  .split('\n')
  .map((line) => line.slice(0, line.indexOf(' ')))

/** Executes one line of input. An empty line has no effect. */
export function executeLine(line: string, parts: ConsoleParts): void {
  const { server, moreCounters, write, say, exit } = parts
  const actions: Record<string, () => void> = {
    print: () => writeLines(printLines(server), write),
    log: () => writeLines(logLines(server), write),
    suspend: () => say(server.suspend() ? 'suspended' : 'is already suspended'),
    resume: () => say(server.resume() ? 'resumed' : 'is not suspended'),
    counters: () => writeLines([...counterLines(server.counters), ...moreCounters(), ''], write),
    help: () => write(help),
    exit,
  }
  const command = line.trim()
  if (consoleCommands.includes(command)) actions[command]?.()
  else if (command !== '') {
    const shown = JSON.stringify(command.length > 40 ? `${command.slice(0, 40)}...` : command)
    say(`unknown command ${shown}; the commands are ${consoleCommands.join(', ')}`)
  }
}

function writeLines(lines: Iterable<string>, write: (text: string) => void): void {
  const batch: string[] = []
  for (const line of lines) {
    batch.push(`${line}\n`)
    if (batch.length === linesAtOnce) write(batch.splice(0).join(''))
  }
  if (batch.length > 0) write(batch.join(''))
}

/* The output of `print` and `log` (C16), and the log lines for changes of role. */

/**
 * Returns the lines of `print`: the fields in the order that the course requires, and an empty
 * line.
 */
function printLines(server: CourseServer): readonly string[] {
  const { id, state, isFailed, leaderId } = server
  const { role } = state
  const leader = role.kind === 'leader' && !isFailed ? role : null
  return [
    `server: ${id}`,
    `state: ${isFailed ? 'failed' : role.kind}`,
    `currentTerm: ${state.currentTerm}`,
    `votedFor: ${state.votedFor ?? 'none'}`,
    `leaderId: ${leaderId ?? 'none'}`,
    `commitIndex: ${state.commitIndex}`,
    `lastApplied: ${state.lastApplied}`,
    `nextIndex: ${perPeer(leader, 'nextIndex')}`,
    `matchIndex: ${perPeer(leader, 'matchIndex')}`,
    '',
  ]
}

function perPeer(leader: Leader | null, index: 'nextIndex' | 'matchIndex'): string {
  if (leader === null) return '-'
  return [...leader.peers.values()].map((peer) => `${peer.id}=${peer[index]}`).join(' ')
}

/**
 * Returns each entry as `term,index,command`. The command of a no-op is empty. Entries that may
 * still be replaced, because this server does not know them to be committed, are marked. So are
 * requests of Figure 6.1 that were not executed. The course's own client sends no such requests.
 */
export function* logLines(server: CourseServer): Generator<string> {
  const { log, commitIndex } = server.state
  for (let index = 1; index <= log.lastIndex; index++) {
    const entry = log.entryAt(index)
    if (index > commitIndex) yield `${entryLine(entry)} (uncommitted)`
    else if (server.hasSkipped(entry)) yield `${entryLine(entry)} (not executed)`
    else yield entryLine(entry)
  }
}

/** Describes a change of role in one line. */
export function roleLine(change: Notice & { readonly kind: 'roleChanged' }): string {
  const { role, term, leaderId, why } = change
  if (role !== 'follower') return `became ${role} in term ${term}: ${why}`
  const leader = leaderId === null ? `leader unknown: ${why}` : `leader ${leaderId}`
  return `became follower in term ${term}, ${leader}`
}

/** Explains a failed election: too few servers have answered since the one before. */
export function tooFewLine(running: number, servers: number, needed: number): string {
  const are = running === 1 ? 'is' : 'are'
  return (
    `${running} of ${servers} servers ${are} running, ${needed} are needed. ` +
    'Start or resume another one. Each attempt begins a new term.'
  )
}

/*
 * Counters of received messages and commands, for the `counters` command and for tests. They do not
 * affect the server.
 */

/** Why a datagram was dropped without being processed. */
type DropReason = InvalidReason | (typeof clientInvalidReasons)[number]

const dropReasons: readonly DropReason[] = [...invalidReasons, ...clientInvalidReasons]

/** Counters since the start. */
export class CourseCounters {
  /** Messages from other servers that were passed to the core. */
  messagesHandled = 0
  /** Messages that arrived in the Failed state and had no effect. */
  messagesWhileFailed = 0
  /** Datagrams that seem to come from this server itself. */
  datagramsFromSelf = 0
  /** Messages that were dropped because of an impossible term. */
  termLeaps = 0
  commandsFromClients = 0
  commandsFromServers = 0
  /** Commands that this server appended to its log as the leader. */
  commandsAppended = 0
  /** Commands that were forwarded to the leader. */
  commandsForwarded = 0
  /**
   * Commands that were buffered until the leader is known. A command may be counted more than once.
   */
  commandsBuffered = 0
  /** Commands that were dropped because the buffer was full, the oldest first. */
  commandsDroppedByBuffer = 0
  /** Commands that were dropped because too many servers had forwarded them. */
  commandsDroppedByHops = 0
  /** Commands that were refused because they do not fit into a datagram. */
  commandsTooLong = 0
  /** Requests from clients that wait for an answer, such as those of Figure 6.1. */
  clientRequests = 0
  /** Repeated requests that arrived while the first one was in progress. */
  clientRequestsRepeated = 0
  clientResponses = 0
  /** Responses, which a server never expects, and client requests that came from another server. */
  clientMessagesUnexpected = 0
  clientMessagesWhileFailed = 0
  /** Contradicting messages from other servers, which were ignored. */
  contradictions = 0
  /** Dropped datagrams, by reason. */
  readonly invalid: Record<DropReason, number> = Object.fromEntries(
    dropReasons.map((reason) => [reason, 0]),
  ) as Record<DropReason, number>
}

/**
 * Returns one `name: value` line per counter. The reasons for dropping are `invalid.malformed` etc.
 */
function counterLines(counters: Readonly<CourseCounters>): readonly string[] {
  const { invalid, ...rest } = counters
  return [
    ...Object.entries(rest).map(([name, value]) => `${name}: ${value}`),
    ...Object.entries(invalid).map(([reason, value]) => `invalid.${reason}: ${value}`),
  ]
}
