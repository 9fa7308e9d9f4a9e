/** Runs sessions in a thread of their own, so that the page stays smooth. */
import { branchOff } from './branch.ts'
import { openRun } from './comparison.ts'
import type { RecordedRun } from './recorded-run.ts'
import type { Flight, Moment } from './recording.ts'
import type { Action, Plan } from './session.ts'

export type Request =
  /** Starts a run, and plays its script to the end, or at least up to this time. */
  | { readonly kind: 'open'; readonly plan: Plan; readonly until: number }
  /** Inserts an action, possibly in the past. All later events are discarded. */
  | { readonly kind: 'act'; readonly action: Action }
  | { readonly kind: 'extend'; readonly until: number }

/** New moments, which replace all those from the index `from` on. */
export interface Progress {
  readonly plan: Plan
  readonly from: number
  readonly moments: readonly Moment[]
  readonly flights: readonly Flight[]
  readonly scriptEnd: number
  readonly isOver: boolean
  /** The kind of the request that this responds to. */
  readonly to: Request['kind']
}

/** A request that could not be carried out. */
export interface Problem {
  readonly to: Request['kind']
  readonly problem: string
}

/** The most events in one response, so that a long run begins to play before it is complete. */
const eventsPerResponseMax = 2000

let session: RecordedRun | null = null

function handleRequest(request: Request): Progress {
  if (request.kind === 'open') {
    const run = openRun(request.plan)
    session = run
    run.runWhile(() => run.scriptEnd === null)
    run.runTo(request.until)
    return progressOf(session, 0, request.kind)
  }
  if (session === null) throw new Error('a session is opened first')
  if (request.kind === 'act') {
    const { run, from } = branchOff(session, request.action)
    session = run
    return progressOf(run, from, request.kind)
  }
  const from = session.moments.length
  for (let i = 0; i < eventsPerResponseMax && session.last.time < request.until; i++) {
    if (!session.advance()) break
  }
  return progressOf(session, from, request.kind)
}

function progressOf(of: RecordedRun, from: number, to: Request['kind']): Progress {
  return {
    plan: of.plan,
    from,
    moments: of.moments.slice(from),
    flights: of.takeFlights(),
    scriptEnd: of.scriptEnd ?? of.last.time,
    isOver: of.isOver,
    to,
  }
}

// TypeScript's libraries in this project have no type for a worker's global scope.
interface Scope {
  onmessage: (event: { readonly data: Request }) => void
  postMessage(answer: Progress | Problem): void
}

const scope = globalThis as unknown as Scope
scope.onmessage = ({ data }) => {
  try {
    scope.postMessage(handleRequest(data))
  } catch (error) {
    // The plan comes from the page's URL, which a user may have edited.
    const problem = error instanceof Error ? error.message : String(error)
    scope.postMessage({ to: data.kind, problem })
  }
}
