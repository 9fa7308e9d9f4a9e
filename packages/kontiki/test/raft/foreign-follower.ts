/**
 * A follower as another implementation of the course's protocol: exactly Figure 3.1, written
 * without Kontiki's code, with answers that contain only `Success`.
 */
import type {
  AppendEntriesRequest,
  AppendEntriesResponse,
  Entry,
} from '../../src/consensus/raft/index.ts'
import { entriesOf } from './harness.ts'

export class ForeignFollower {
  readonly id: string
  readonly log: Entry[]
  answers: AppendEntriesResponse[] = []

  constructor(id: string, log: readonly number[]) {
    this.id = id
    this.log = entriesOf(log)
  }

  receive(request: AppendEntriesRequest): void {
    const { prevLogIndex, prevLogTerm, entries, from, to, term } = request
    const before = prevLogIndex === 0 ? 0 : this.log[prevLogIndex - 1]?.term
    const success = before === prevLogTerm
    if (success) {
      for (const entry of entries) {
        const own = this.log[entry.index - 1]
        if (own !== undefined && own.term !== entry.term) this.log.length = entry.index - 1
        if (own === undefined || own.term !== entry.term) this.log.push(entry)
      }
    }
    this.answers.push({
      kind: 'appendEntriesResponse',
      from: to,
      to: from,
      term,
      success,
      requestId: 0,
      matchIndex: 0,
      hintIndex: 0,
      hintTerm: 0,
      diskIsFull: false,
    })
  }

  /** The length of the prefix in which its log and the leader's agree. */
  agreesThrough(leaderLog: readonly Entry[]): number {
    return agreement(this.log, leaderLog)
  }
}

/** The length of the common prefix by terms. By Log Matching, the entries are equal as well. */
export function agreement(a: readonly Entry[], b: readonly Entry[]): number {
  let length = 0
  while (length < a.length && a[length]?.term === b[length]?.term) length++
  return length
}
