/** The queries of clients that run in helper processes, by the ids that the clients gave them. */
import type { PackedTable } from '../engine/values.ts'

type Table = PackedTable | Promise<PackedTable>

interface RunningQuery {
  readonly table: Promise<PackedTable>
  readonly stop: AbortController
}

export class RunningQueries {
  readonly #queries = new Map<string, RunningQuery>()

  /** Runs a query. A repeated request shares the result of the one that still runs. */
  run(id: string, read: (signal: AbortSignal) => Table): Table {
    const running = this.#queries.get(id)
    if (running !== undefined) return running.table
    const stop = new AbortController()
    const started = read(stop.signal)
    if (!(started instanceof Promise)) return started
    const table = started.finally(() => this.#queries.delete(id))
    this.#queries.set(id, { table, stop })
    return table
  }

  /** Stops a query, if it still runs. */
  cancel(id: string): void {
    this.#queries.get(id)?.stop.abort()
  }
}
