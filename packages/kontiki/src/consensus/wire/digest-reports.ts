/** The digests that servers send to each other beside Raft's messages. */
import type { ServerId } from '../raft/index.ts'
import type * as generated from './generated/raft.js'
import { numberOf } from './protobuf-reader.ts'

export type DigestReport = ResultsReport | MarksReport

/** The digest of all results: see packages/kontiki/src/consensus/replica/state-digests.ts. */
export interface ResultsReport {
  /** The last entry that was applied. */
  readonly index: number
  readonly digest: number
  /** True if the leader reports the digest of a majority, false if the sender reports its own. */
  readonly isVerdict: boolean
  /**
   * The server whose snapshot the sender's state was restored from. Null if the sender built the
   * state itself, or if `isVerdict` is true.
   */
  readonly origin: ServerId | null
}

/** Digests of a program's states: see packages/kontiki/src/consensus/replica/agreement.ts. */
export interface MarksReport {
  readonly marks: readonly DigestMark[]
  /** Whether the sender asks for the receiver's digests. */
  readonly isQuestion: boolean
  /** Whether the report has each kind of digest that the sender has. */
  readonly isComplete: boolean
  /** The server of whose state the sender has an unconfirmed copy; null if it has its own. */
  readonly origin: ServerId | null
}

export interface DigestMark {
  /** Identifies the state machine, and how the digest is made. */
  readonly key: number
  readonly index: number
  readonly digest: number
  /** Identifies the format of a snapshot. Different digests count only if the formats are equal. */
  readonly basis: number
  /** Whether a majority of independent copies has this digest. */
  readonly isProven: boolean
}

export function toDigestReport(report: DigestReport): generated.Raft.$Properties {
  const origin = report.origin === null ? {} : { Origin: report.origin }
  if (!('marks' in report)) {
    const { index: Index, digest: Digest, isVerdict: IsVerdict } = report
    return { DigestReport: { Index, Digest, IsVerdict, ...origin } }
  }
  const Marks = report.marks.map(({ key, index, digest, basis, isProven }) => {
    return { Key: key, Index: index, Digest: digest, Basis: basis, IsProven: isProven }
  })
  const { isQuestion: IsQuestion, isComplete: IsComplete } = report
  return { DigestReport: { States: { Marks, IsQuestion, IsComplete, ...origin } } }
}

export function fromDigestReport(report: generated.DigestReport.$Properties): DigestReport {
  const { Index, Digest, IsVerdict, Origin, States } = report
  if (!States) {
    const [digest, isVerdict] = [Digest ?? 0, IsVerdict ?? false]
    return { index: numberOf(Index), digest, isVerdict, origin: Origin || null }
  }
  const marks = (States.Marks ?? []).map((mark) => ({
    key: mark.Key ?? 0,
    index: numberOf(mark.Index),
    digest: mark.Digest ?? 0,
    basis: mark.Basis ?? 0,
    isProven: mark.IsProven ?? false,
  }))
  const [isQuestion, isComplete] = [States.IsQuestion ?? false, States.IsComplete ?? false]
  return { marks, isQuestion, isComplete, origin: States.Origin || null }
}
