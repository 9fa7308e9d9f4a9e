/** The answers of the adapters and of libSQL's protocol to pragmas that only tune SQLite. */
import { beforeEach, expect, test } from 'vitest'
import { openDriver } from '../../src/engine/driver.ts'
import { answerTuning } from '../../src/session/tuning.ts'
import { fixedSettings } from '../../src/sql/pragma-settings.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

test('each tuning pragma returns as many rows as in SQLite', async () => {
  const { db } = new SimulatedCopy()
  const pragmas = ['PRAGMA wal_checkpoint(TRUNCATE)', 'PRAGMA cache_size == 2000']
  for (const [name, { isTuning, inForce }] of fixedSettings)
    if (isTuning) pragmas.push(`PRAGMA ${name}`, `PRAGMA ${name} = ${inForce}`)
  const plain = openDriver(`${newFolder()}/plain.sqlite`)
  try {
    for (const sql of pragmas) {
      const { rows } = answerTuning(sql) ?? (await db.table(sql))
      const statement = plain.prepare(sql)
      const count = statement.columns.length === 0 ? 0 : statement.all().length
      expect([sql, rows.length]).toEqual([sql, count])
    }
  } finally {
    plain.close()
  }
})
