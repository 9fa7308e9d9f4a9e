/**
 * Describes messages, entries and notices in one line of text each, for scenarios, traces and logs.
 * An entry is written as index@term with its command, as in `3@2 "x"`.
 */
import { unreachable } from '../../base/assert.ts'
import { utf8Decode } from '../../base/bytes.ts'
import type { Configuration } from './configuration.ts'
import { decodeConfiguration } from './configuration-codec.ts'
import type { Notice } from './effects.ts'
import type { AppendEntriesRequest, AppendEntriesResponse, Message } from './message.ts'
import type { Entry } from './types.ts'

/** Returns `3@2 "x"` or `3@2 noop`. A command that is not text is described by its length. */
export function describeEntry(entry: Entry): string {
  const place = `${entry.index}@${entry.term}`
  if (entry.kind === 'noop') return `${place} noop`
  if (entry.kind === 'configuration') {
    const configuration = decodeConfiguration(entry.command)
    if (configuration !== null) return `${place} ${describeConfiguration(configuration)}`
  }
  if (entry.kind !== 'command') return `${place} ${entry.kind} (${entry.command.length} bytes)`
  const text = utf8Decode(entry.command)
  return text === null ? `${place} (${entry.command.length} bytes)` : `${place} "${text}"`
}

/** Returns `voters 1 2 3, old voters 1 2 4, learners 5`, without the addresses. */
export function describeConfiguration(configuration: Configuration): string {
  const { voters, votersOld, learners } = configuration
  const old = votersOld === null ? '' : `, old voters ${votersOld.join(' ')}`
  const learning = learners.length === 0 ? '' : `, learners ${learners.join(' ')}`
  return `voters ${voters.join(' ') || 'none'}${old}${learning}`
}

/**
 * Returns the message with its fields, except for `from` and `to`.
 *
 * @example
 * ```ts
 * console.log(`${message.from} -> ${message.to}: ${describeMessage(message)}`)
 * ```
 */
export function describeMessage(message: Message): string {
  switch (message.kind) {
    case 'requestVoteRequest': {
      const { term, lastLogIndex, lastLogTerm, isTransfer } = message
      const why = isTransfer ? ' transfer' : ''
      return `RequestVoteRequest term=${term} last=${lastLogIndex}@${lastLogTerm}${why}`
    }
    case 'requestVoteResponse': {
      const { term, voteGranted } = message
      return `RequestVoteResponse term=${term} ${voteGranted ? 'granted' : 'refused'}`
    }
    case 'preVoteRequest': {
      const { term, lastLogIndex, lastLogTerm } = message
      return `PreVoteRequest term=${term} last=${lastLogIndex}@${lastLogTerm}`
    }
    case 'preVoteResponse': {
      const { term, voteGranted } = message
      return `PreVoteResponse term=${term} ${voteGranted ? 'granted' : 'refused'}`
    }
    case 'readIndexRequest':
      return `ReadIndexRequest term=${message.term}`
    case 'readIndexResponse': {
      const { term, success, index } = message
      return `ReadIndexResponse term=${term} ${success ? `index=${index}` : 'refused'}`
    }
    case 'timeoutNowRequest':
      return `TimeoutNowRequest term=${message.term}`
    case 'appendEntriesRequest':
      return describeAppendEntries(message)
    case 'appendEntriesResponse':
      return `AppendEntriesResponse term=${message.term} ${describeOutcome(message)}`
    case 'installSnapshotRequest': {
      const { term, snapshot, offset, data } = message
      const place = `${snapshot.lastIndex}@${snapshot.lastTerm}`
      const done = offset + data.length === snapshot.size ? ' done' : ''
      const chunk = `bytes=${offset}+${data.length}/${snapshot.size}${done}`
      return `InstallSnapshotRequest term=${term} last=${place} ${chunk}`
    }
    case 'installSnapshotResponse': {
      const { term, bytesStored, matchIndex } = message
      const match = matchIndex === 0 ? '' : ` matchIndex=${matchIndex}`
      return `InstallSnapshotResponse term=${term} bytesStored=${bytesStored}${match}`
    }
    default:
      return unreachable(message)
  }
}

function describeAppendEntries(request: AppendEntriesRequest): string {
  const { term, prevLogIndex, prevLogTerm, leaderCommit } = request
  const entries = request.entries.map(describeEntry).join(', ')
  const place = `term=${term} prev=${prevLogIndex}@${prevLogTerm}`
  const offer = request.offer === undefined ? '' : ' offer'
  return `AppendEntriesRequest ${place} entries=[${entries}] leaderCommit=${leaderCommit}${offer}`
}

function describeOutcome(response: AppendEntriesResponse): string {
  if (response.requestId === 0) return response.success ? 'success' : 'failure'
  const full = response.diskIsFull ? ' diskFull' : ''
  if (response.success) return `success matchIndex=${response.matchIndex}${full}`
  return `failure hint=${response.hintIndex}@${response.hintTerm}${full}`
}

/**
 * Returns the text of a notice, without the server that reports it.
 *
 * @example
 * ```ts
 * for (const notice of raft.takeEffects().notices) console.log(describeNotice(notice))
 * ```
 */
export function describeNotice(notice: Notice): string {
  switch (notice.kind) {
    case 'roleChanged': {
      const leader = notice.role === 'follower' ? `, leader ${notice.leaderId ?? 'unknown'}` : ''
      return `became ${notice.role} in term ${notice.term}${leader}: ${notice.why}`
    }
    case 'voteRefused': {
      const { candidate, term, isPreVote, why } = notice
      const vote = isPreVote ? 'pre-vote' : 'vote'
      return `refuses to ${vote} for ${candidate} in term ${term}: ${why}`
    }
    case 'contradiction':
      return `${notice.from} contradicts Raft: it ${notice.what}`
    case 'configurationAdopted':
      return `uses configuration ${notice.index}: ${describeConfiguration(notice.configuration)}`
    case 'configurationCommitted':
      return `committed configuration ${notice.index}`
    case 'diskSpace':
      return notice.isFull ? 'has a full disk' : 'has free disk space again'
    case 'machineStalled':
      return notice.isStalled ? 'has a stalled state machine' : 'applies entries again'
    case 'committedEntriesLost': {
      const range = `${notice.from} to ${notice.through}`
      return `has dropped the committed entries ${range}, which ${notice.leaderId} lacks`
    }
    case 'learnerCaughtUp':
      return `has brought ${notice.learner} up to date in ${roundsText(notice.rounds)}`
    case 'removed':
      return `was removed by configuration ${notice.index}`
    case 'added':
      return `was added by configuration ${notice.index}`
    case 'forgetfulPeer':
      return `${notice.peer} has lost entries that it acknowledged through ${notice.matchIndex}`
    default:
      return unreachable(notice)
  }
}

function roundsText(count: number): string {
  return count === 1 ? '1 round' : `${count} rounds`
}
