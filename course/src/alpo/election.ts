/** Elections: requestVote, its answer, and the rule for granting a vote (A4, A5). */
import type { LogIndex, Term } from 'kontiki/internal/consensus/raft/index.js'
import {
  lastEntryOf,
  type RequestVote,
  type RequestVoteAnswer,
  sendAnswer,
  sendRequest,
} from './message.ts'
import { heartbeatAll } from './replication.ts'
import {
  type AlpoState,
  becomeCandidate,
  becomeLeader,
  majorityOf,
  othersOf,
  restartTimer,
} from './state.ts'

/** Starts an election, because no leader was heard in time. */
export function startElection(alpo: AlpoState): void {
  becomeCandidate(alpo)
  for (const other of othersOf(alpo)) {
    sendRequest(alpo, other, { kind: 'requestVote', senderIs: 'candidate', ...lastEntryOf(alpo) })
  }
  countVotes(alpo)
}

/**
 * Whether the recipient may vote for the sender. "If either of the recipient's corresponding items
 * is larger then it means the sender's log is not complete enough." If one log is longer and the
 * other has the later term, each server refuses the other. So this rule does not order logs.
 */
export function isCompleteEnough(
  sender: { readonly lastLogId: LogIndex; readonly lastTerm: Term },
  recipient: { readonly lastIndex: LogIndex; readonly lastTerm: Term },
): boolean {
  return !(recipient.lastIndex > sender.lastLogId || recipient.lastTerm > sender.lastTerm)
}

/**
 * Grants one vote per term, as far as the server remembers it. The same candidate receives the vote
 * again if it asks again, since the answer may have been lost. The senderTerm rules have already
 * been applied.
 */
export function handleRequestVote(alpo: AlpoState, request: RequestVote): void {
  const { vote, log } = alpo
  const isFree = vote === null || vote.serverId === request.from
  const granted = isFree && isCompleteEnough(request, log)
  if (granted) {
    alpo.vote = { serverId: request.from, logLength: request.lastLogId }
    restartTimer(alpo)
  }
  sendAnswer(alpo, request, { kind: 'requestVoteAnswer', granted })
}

export function handleRequestVoteAnswer(alpo: AlpoState, answer: RequestVoteAnswer): void {
  const { role, currentTerm } = alpo
  if (role.kind !== 'candidate' || answer.senderTerm !== currentTerm || !answer.granted) return
  role.votes.add(answer.from)
  countVotes(alpo)
}

/** Makes the candidate leader once a majority has voted for it. It sends heartbeats at once. */
function countVotes(alpo: AlpoState): void {
  const { role } = alpo
  if (role.kind !== 'candidate' || role.votes.size < majorityOf(alpo)) return
  becomeLeader(alpo, role.votes)
  heartbeatAll(alpo)
}
