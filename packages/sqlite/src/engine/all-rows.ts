/** Reads all rows of a schema query in pages, since they can exceed the limit of one result. */
import { SqlError } from '../sql/errors.ts'
import type { PackedTable } from './values.ts'

export type Run = (sql: string) => Promise<PackedTable>

export async function allRows(sql: string, run: Run): Promise<PackedTable[1]> {
  const all: PackedTable[1][number][] = []
  for (let limit = 4096; ; ) {
    try {
      const [, rows] = await run(`${sql} LIMIT ${limit} OFFSET ${all.length}`)
      all.push(...rows)
      if (rows.length < limit) return all
    } catch (error) {
      if (!(error instanceof SqlError) || error.code !== 'TOO_LARGE' || limit === 1) throw error
      limit /= 4
    }
  }
}
