/**
 * Sends the queries of a program that has no copy of the database. The client repeats a request
 * whose answer is late, so each query has an id, by which a server recognises the repeat.
 */
import type { KontikiError, QuerySettings } from 'kontiki'
import { withQueryId } from '../engine/commands.ts'
import { decodeResponse, type PackedTable } from '../engine/values.ts'
import { needsLegacyFormat, type Route, startDeadline } from './route.ts'

/** For this long after a server of an earlier release has refused an id, queries have none. */
const legacyFormatMs = 10_000

export class RemoteQueries {
  readonly #route: Route
  #legacyFormatUntil = Number.NEGATIVE_INFINITY

  constructor(route: Route) {
    this.#route = route
  }

  async run(query: Uint8Array, settings: QuerySettings): Promise<PackedTable> {
    const { runtime } = this.#route
    if (runtime.now() < this.#legacyFormatUntil) return await this.#send(query, settings)
    const deadline = startDeadline(this.#route, settings)
    try {
      return await this.#send(withQueryId(runtime.newId(), query), settings)
    } catch (error) {
      if (!needsLegacyFormat(error as KontikiError)) throw error
      this.#legacyFormatUntil = runtime.now() + legacyFormatMs
      return await this.#send(query, { ...settings, ...deadline.settings })
    }
  }

  async #send(bytes: Uint8Array, settings: QuerySettings): Promise<PackedTable> {
    return decodeResponse(await this.#route.query(bytes, settings)) as PackedTable
  }
}
