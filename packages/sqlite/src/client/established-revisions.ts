/**
 * A client relies on the established revisions of the rules from its first write or transaction. A
 * leader activates them before any write, except one of release 0.10.0, which awaits their use.
 */
import { KontikiError } from 'kontiki'
import type { Deadline } from 'kontiki/internal/api/calls/index.js'
import { withoutRequestSpans } from 'kontiki/internal/api/runtime/index.js'
import type { Command } from '../engine/commands.ts'
import { revision6 } from '../engine/features.ts'
import { revisionQuery } from '../engine/notes.ts'
import { decodeResponse, encode, type PackedTable } from '../engine/values.ts'
import { SqlError } from '../sql/errors.ts'
import { ask, isUnknownToServer, type Route } from './route.ts'

/** A commit that uses each revision. It is malformed without them, and a conflict with them. */
const probe: Command = [
  'commit',
  ['', 0, 'unchecked'],
  [[['SELECT changes()', [], 'none'], new Uint8Array(0), [null, null]]],
]

const probePauseMs = 250

export class EstablishedRevisions {
  readonly #route: Route
  #areActive = false

  constructor(route: Route) {
    this.#route = route
  }

  /** Whether the revisions are known to be active, without a request. */
  get areActive(): boolean {
    this.#areActive ||= this.#route.copy?.requests?.hasEstablished() === true
    return this.#areActive
  }

  /** Resolves when the revisions are active, or if the user may not write and so needs none. */
  async require(deadline: Deadline): Promise<void> {
    if (this.areActive || (await this.#ask(deadline))) return
    while (!this.#areActive && !(await this.#probe(deadline))) {
      if (deadline.leftMs <= 2 * probePauseMs) throw await this.#notActiveError()
      await deadline.pause(probePauseMs)
    }
  }

  /** Asks without a log entry. A server of release 0.10.0 does not know the request. */
  async #ask({ settings }: Deadline): Promise<boolean> {
    try {
      if ((await ask(this.#route, { kind: 'established' }, settings)) === true)
        this.#areActive = true
    } catch (error) {
      if (!isUnknownToServer(error)) throw error
    }
    return this.#areActive
  }

  /** Returns false if the leader could not activate the revisions. */
  async #probe({ settings }: Deadline): Promise<boolean> {
    try {
      decodeResponse(await withoutRequestSpans(() => this.#route.propose(encode(probe), settings)))
    } catch (error) {
      if (isUnknownToServer(error)) return false
      const { code } = error as { readonly code?: unknown }
      if (code === 'DENIED' || code === 'permissionDenied') return true
      if (code !== 'CONFLICT') throw asNotApplied(error)
    }
    this.#areActive = true
    return true
  }

  async #notActiveError(): Promise<SqlError> {
    const problem =
      'the leader runs an earlier release, and has not activated the rules of this one'
    const missing = (await this.#route.missingMembers?.()) ?? ''
    return new SqlError('NOT_ACTIVE', `${problem}: start all members, or upgrade a voter${missing}`)
  }
}

/** Whether an entry has run under `revision6`, which is not established, so that later ones do. */
export async function hasRevision6(route: Route, { settings }: Deadline): Promise<boolean> {
  const query = encode([revisionQuery, [], false, Math.min(settings.timeoutMs, 2 ** 31)])
  const [, rows] = decodeResponse(await route.query(query, settings)) as PackedTable
  return rows[0]?.[0] === revision6
}

/** The probe may have been applied, but the caller's write has not been sent. */
function asNotApplied(error: unknown): unknown {
  if (!(error instanceof KontikiError) || error.outcome === 'notApplied') return error
  return new KontikiError(error.code, 'notApplied', 'the write could not be sent', error)
}
