/** Backups and snapshots have all current rows, and nothing of deleted ones. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { openAdmin } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { checksumOf } from '../../src/engine/checksum.ts'
import { Connection } from '../../src/engine/connection.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { openDatabase } from '../../src/index.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const countOf = (word: string, bytes: Buffer): number =>
  bytes.toString('latin1').split(word).length - 1

/** Returns a query for rows that repeat a word. A few are longer than the largest page. */
const rowsOf = (word: string, count: number): string =>
  `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count})
  SELECT i || replace(hex(zeroblob(1 + i * 7919 % iif(i % 25, 300, 20000))), '00', ${word}) FROM n`

/** Leaves deleted rows in free pages, between cells, and at the end of reused overflow pages. */
const history = `PRAGMA secure_delete = OFF;
  CREATE TABLE plain (body); CREATE INDEX by_body ON plain (body);
  CREATE TABLE keyed (body PRIMARY KEY) WITHOUT ROWID; CREATE TABLE erased (body);
  INSERT INTO plain (rowid, body) VALUES (-1000, 'has a rowid of nine bytes');
  INSERT INTO plain ${rowsOf("iif(i % 3, 'erased', 'stays')", 400)};
  INSERT INTO keyed SELECT * FROM plain; INSERT INTO erased SELECT * FROM plain;
  DELETE FROM plain WHERE body GLOB '*erased'; DELETE FROM keyed WHERE body GLOB '*erased';
  DROP TABLE erased; INSERT INTO plain ${rowsOf("'later'", 100)}`

function checksumOfFile(path: string): string {
  const connection = new Connection(path)
  const sum = checksumOf(connection).toString('hex')
  connection.close()
  return sum
}

test.each([
  'page_size = 4096',
  'page_size = 512',
  'page_size = 65536',
  'auto_vacuum = INCREMENTAL',
])('a snapshot of an existing file with %s lacks only the deleted rows', async (pragma) => {
  const folder = newFolder()
  const path = join(folder, '1.sqlite')
  const plain = openDriver(path)
  plain.exec(`PRAGMA ${pragma}; ${history}`)
  plain.close()
  expect(countOf('erased', readFileSync(path))).toBeGreaterThan(1000)
  const source = new Copy({}, folder)
  const { chunks } = await source.file.snapshot()
  const checksum = checksumOfFile(path)
  await source.write('DROP TABLE keyed')
  const bytes = await buffer(chunks)
  expect(countOf('erased', bytes)).toBe(0)

  const targetFolder = newFolder()
  const target = new Copy({}, targetFolder)
  await target.file.restore(Readable.from([bytes]))
  expect(checksumOfFile(join(targetFolder, '2.sqlite'))).toBe(checksum)
  await target.write(`INSERT INTO plain ${rowsOf("'reuses free pages'", 100)}`)
  expect(await target.rows('PRAGMA integrity_check')).toEqual([['ok']])
})

test('a snapshot keeps rows and keys of every length up to three pages', async () => {
  const folder = newFolder()
  const path = join(folder, '1.sqlite')
  const plain = openDriver(path)
  plain.exec(`PRAGMA page_size = 512;
    CREATE TABLE plain (body); CREATE TABLE keyed (body PRIMARY KEY) WITHOUT ROWID;
    WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3 * 512)
    INSERT INTO plain SELECT format('%.*c', i, 'x') FROM n; INSERT INTO keyed SELECT * FROM plain`)
  plain.close()
  const { chunks } = await new Copy({}, folder).file.snapshot()
  const target = join(newFolder(), 'copy.sqlite')
  writeFileSync(target, await buffer(chunks))
  expect(checksumOfFile(target)).toBe(checksumOfFile(path))
})

test('a snapshot shows progress while its pages are mapped', async () => {
  const { file } = new Copy()
  const whole = await buffer((await file.snapshot()).chunks)
  const { chunks } = await file.snapshot()
  let proceed = (): void => {}
  const run = vi.spyOn(HelperPool.prototype, 'run')
  onTestFinished(() => run.mockRestore())
  run.mockImplementationOnce(async function (this: HelperPool, job) {
    await new Promise<void>((resolve) => (proceed = resolve))
    return this.run(job)
  })
  const received: Uint8Array[] = []
  for await (const chunk of chunks) if (received.push(chunk) === 2) proceed()
  expect(Buffer.concat(received).equals(whole)).toBe(true)
})

test('neither kind of backup has deleted rows from RETURNING, or from a secure index', async () => {
  const dataDir = newFolder()
  const migrations = [
    `CREATE TABLE people (email); CREATE VIRTUAL TABLE search USING fts5 (body);
    INSERT INTO search (search, rank) VALUES ('secure-delete', 1)`,
  ]
  const db = await openDatabase({ dataDir, migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  for (const email of ['erased', 'stays']) {
    await db.run('INSERT INTO people VALUES (?) RETURNING *', [email])
    await db.run('INSERT INTO search VALUES (?)', [email])
  }
  await db.run('DELETE FROM people WHERE rowid = 1 RETURNING *')
  await db.run('DELETE FROM search WHERE rowid = 1')
  const path = join(newFolder(), 'copy.sqlite')
  await db.backup(path)
  const admin = openAdmin({ dataDir })
  onTestFinished(() => admin.close())
  for (const backup of [readFileSync(path), await buffer(admin.backup())]) {
    expect(countOf('erased', backup)).toBe(0)
    expect(countOf('stays', backup)).toBe(3)
  }
})

test.each(['fts4', 'fts5'])('db.backup drops the deleted words of an %s index', async (module) => {
  const copy = new Copy()
  await copy.write(`CREATE VIRTUAL TABLE search USING ${module} (body)`)
  await copy.write(`INSERT INTO search ${rowsOf("iif(i = 1, ' erased', ' stays')", 200)}`)
  await copy.write('DELETE FROM search WHERE rowid = 1')
  const path = join(newFolder(), 'copy.sqlite')
  await copy.file.backup(path)
  expect(countOf('erased', readFileSync(path))).toBe(0)
  const plain = openDriver(path)
  onTestFinished(() => plain.close())
  const found = plain.prepare("SELECT count(*) FROM search WHERE search MATCH 'stays'").get()
  expect(found).toEqual([199n])
})
