/**
 * Checks messages between servers for contradictions that no correct sender produces. In an
 * outgoing message, a contradiction is a bug. An incoming message with one is dropped. The limits
 * of single fields are in packages/kontiki/proto/raft.proto. The core judges what contradicts the
 * receiver's own state.
 */
import { unreachable } from '../../base/assert.ts'
import {
  type AppendEntriesRequest,
  type AppendEntriesResponse,
  decodeConfiguration,
  type InstallSnapshotRequest,
  type Message,
  type Term,
} from '../raft/index.ts'

/** The contradictions that a message between servers may contain. */
export type Contradiction =
  | 'termZero'
  | 'prevLogContradiction'
  | 'lastLogContradiction'
  | 'entriesContradiction'
  | 'responseContradiction'
  | 'snapshotContradiction'
  | 'requestIdZero'

/** Returns the first contradiction in `message`, or null if there is none. */
export function contradictionIn(message: Message): Contradiction | null {
  // A server that answers a pre-vote may still be in term 0.
  if (message.term === 0 && message.kind !== 'preVoteResponse') return 'termZero'
  switch (message.kind) {
    case 'appendEntriesRequest':
      return checkAppendEntriesRequest(message)
    case 'appendEntriesResponse':
      return checkAppendEntriesResponse(message)
    case 'requestVoteRequest':
      return isLogPosition(message.lastLogIndex, message.lastLogTerm, message.term)
        ? null
        : 'lastLogContradiction'
    case 'requestVoteResponse':
    case 'timeoutNowRequest':
      return null
    case 'installSnapshotRequest':
      return checkInstallSnapshotRequest(message)
    case 'installSnapshotResponse':
      return message.requestId === 0 ? 'responseContradiction' : null
    case 'preVoteRequest':
      if (message.requestId === 0) return 'requestIdZero'
      return isLogPosition(message.lastLogIndex, message.lastLogTerm, message.term - 1)
        ? null
        : 'lastLogContradiction'
    case 'preVoteResponse':
    case 'readIndexRequest':
      return message.requestId === 0 ? 'requestIdZero' : null
    case 'readIndexResponse':
      if (message.requestId === 0) return 'requestIdZero'
      return message.success === message.index > 0 ? null : 'responseContradiction'
    default:
      return unreachable(message)
  }
}

function checkAppendEntriesRequest(message: AppendEntriesRequest): Contradiction | null {
  const { term, prevLogIndex, prevLogTerm, entries } = message
  if (!isLogPosition(prevLogIndex, prevLogTerm, term)) return 'prevLogContradiction'
  let index = prevLogIndex
  let entryTerm = prevLogTerm
  for (const entry of entries) {
    index++
    if (entry.index !== index || !Number.isSafeInteger(index)) return 'entriesContradiction'
    if (entry.term === 0 || entry.term < entryTerm || entry.term > term) {
      return 'entriesContradiction'
    }
    entryTerm = entry.term
  }
  return null
}

function checkAppendEntriesResponse(message: AppendEntriesResponse): Contradiction | null {
  const { term, success, matchIndex, hintIndex, hintTerm } = message
  if (success) return hintIndex === 0 && hintTerm === 0 ? null : 'responseContradiction'
  // With hintIndex 0, hintTerm may be the request's stale term, which is below the current one.
  const hintIsFine =
    isLogPosition(hintIndex, hintTerm, term) || (hintIndex === 0 && hintTerm < term)
  return matchIndex === 0 && hintIsFine ? null : 'responseContradiction'
}

/** Checks that the snapshot covers an entry, contains the chunk, and has a valid configuration. */
function checkInstallSnapshotRequest(message: InstallSnapshotRequest): Contradiction | null {
  const { term, snapshot, offset, data, requestId } = message
  const { lastIndex, lastTerm, configuration, size } = snapshot
  const isFine =
    requestId > 0 &&
    lastIndex > 0 &&
    isLogPosition(lastIndex, lastTerm, term) &&
    offset + data.length <= size &&
    (data.length > 0 || size === 0) &&
    decodeConfiguration(configuration) !== null
  return isFine ? null : 'snapshotContradiction'
}

/** Whether index and term are both 0 or both positive, and `entryTerm` is at most `term`. */
function isLogPosition(index: number, entryTerm: Term, term: Term): boolean {
  return (index === 0) === (entryTerm === 0) && entryTerm <= term
}
