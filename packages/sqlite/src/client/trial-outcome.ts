/** The answer to a trial with named fields, as the client uses it. */
import type { Correction } from '../engine/commands.ts'
import type { Place, TrialAnswer } from '../engine/requests.ts'
import type { PackedTable } from '../engine/values.ts'

/** The client must send the whole trial again, to run at the given place. */
interface Again {
  readonly kind: 'again'
  readonly place: Place
}

/** A write has finished in time. */
export interface Passed {
  readonly kind: 'passed'
  /** Whether a procedure was fast enough to skip its next trials. */
  readonly isBrief: boolean
}

interface StatementFields {
  readonly digest: Uint8Array
  /** The counters of earlier statements that have changed when they ran again. */
  readonly corrections: readonly Correction[] | undefined
}

/** A statement of a transaction has run. After a failure, the transaction can continue. */
export type StatementOutcome = StatementFields &
  (
    | {
        readonly kind: 'result'
        readonly table: PackedTable
        /** The encoded rows of a large result, until `runTrial` has moved them into the table. */
        readonly chunks: readonly Uint8Array[] | undefined
      }
    | { readonly kind: 'failed'; readonly code: string; readonly message: string }
  )

export type TrialOutcome = Passed | StatementOutcome

export function unpackTrialAnswer(answer: TrialAnswer): TrialOutcome | Again {
  switch (answer[0]) {
    case 'again': {
      const [kind, place] = answer
      return { kind, place }
    }
    case 'passed': {
      const [kind, isBrief] = answer
      return { kind, isBrief: isBrief === true }
    }
    case 'result': {
      const [kind, digest, table, corrections, chunks] = answer
      return { kind, digest, table, corrections, chunks }
    }
    case 'failed': {
      const [kind, digest, code, message, corrections] = answer
      return { kind, digest, code, message, corrections }
    }
  }
}
