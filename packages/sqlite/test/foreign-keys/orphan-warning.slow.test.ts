/** The warning about rows that have lost their parent. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { root } from '../../../../test/tidy/tree.ts'
import { newFolder } from '../copy.ts'

beforeAll(provideDriver, 900_000)

const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY);
  CREATE TABLE notes (owner REFERENCES users ON DELETE CASCADE);
  INSERT INTO users VALUES (1), (2); INSERT INTO notes VALUES (1)`

// A process warns only once, and other tests of this process leave orphans too.
test('the first orphan of a process gives a warning', async () => {
  const dataDir = newFolder()
  const program = `import { openDatabase, prismaAdapter } from '@kontiki/sqlite'
    const db = await openDatabase(${JSON.stringify({ dataDir, migrations: [schema] })})
    await db.ready()
    const adapter = await prismaAdapter(db).connect()
    const writes = ['DELETE FROM users', 'INSERT INTO notes VALUES (7)']
    for (const sql of ['PRAGMA foreign_keys = OFF', ...writes]) {
      await adapter.executeRaw({ sql, args: [], argTypes: [] })
    }
    await db.close()`
  const args = ['--input-type=module', '--eval', program]
  const { stderr } = await promisify(execFile)(process.execPath, args, { cwd: root })
  expect(stderr.match(/KONTIKI_ORPHANED_ROWS.*foreign_keys = ON/g)).toHaveLength(1)
})
