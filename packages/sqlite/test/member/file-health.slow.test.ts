/** A database notices its own damage, and knows when all of it has been compared. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { type DiskMember, openAdmin } from 'kontiki'
import { isDamage } from 'kontiki/internal/consensus/state-machine/index.js'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Checksum, Position } from '../../src/engine/checksum.ts'
import { type DatabaseMember, openDatabase } from '../../src/index.ts'
import { startComparisons } from '../../src/member/comparison.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const schema = 'CREATE TABLE t (x); CREATE TABLE u (id INTEGER PRIMARY KEY)'
const fill = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
  INSERT INTO t SELECT 'row ' || i || '.' FROM n`

async function withZeroedPage(folder = newFolder()): Promise<Copy> {
  const first = new Copy({}, folder)
  await first.write('CREATE TABLE t (x)', fill)
  await first.file.close()
  zeroPage(folder)
  return new Copy({}, folder)
}

function zeroPage(folder: string): void {
  const path = join(folder, '1.sqlite')
  const bytes = readFileSync(path)
  const page = bytes.indexOf('row 2000.') & ~4095
  writeFileSync(path, bytes.fill(0, page, page + 4096))
}

test('a query that meets damage starts the check', async () => {
  const copy = await withZeroedPage()
  copy.file.isReplaceable = () => true
  copy.file.check()
  await expect(copy.rows('SELECT x FROM t WHERE rowid = 2000')).rejects.toThrow('damaged')
  const problem = () =>
    Promise.resolve()
      .then(() => copy.file.check())
      .catch(String)
  await expect.poll(problem, { timeout: 30_000 }).toContain('1.sqlite is damaged')
}, 60_000)

test('damage in any page at a start is reported with a code that causes a repair', async () => {
  const folder = newFolder()
  const first = new Copy({}, folder)
  await first.write('CREATE TABLE t (x)')
  await first.file.close()
  const path = join(folder, '1.sqlite')
  const intact = readFileSync(path)
  const errors: unknown[] = []
  for (let at = 0; at < intact.length; at += 4096) {
    writeFileSync(path, Buffer.from(intact).fill(0, at, at + 4096))
    let file: DatabaseFile | undefined
    try {
      file = new DatabaseFile(folder, {})
      file.stored()
      file.migrations()
    } catch (error) {
      errors.push(error)
    }
    await file?.close()
  }
  expect(errors.length).toBeGreaterThanOrEqual(3)
  expect(errors.filter((error) => !isDamage(error))).toEqual([])
}, 60_000)

test('a file whose record of the builds is damaged in valid pages is not copied', async () => {
  const folder = newFolder()
  const first = new Copy({}, folder)
  await first.propose(['report', 'build', 'the member', first.file.describeBuild(), '[]'])
  await first.file.close()
  const path = join(folder, '1.sqlite')
  const bytes = readFileSync(path)
  const at = bytes.indexOf('the member')
  writeFileSync(path, bytes.fill(0, at, at + 5))
  const { chunks } = await new Copy({}, folder).file.snapshot()
  await expect(buffer(chunks)).rejects.toMatchObject({ code: 'CORRUPT' })
}, 60_000)

test('a damaged file is not copied, and a lone member serves its intact pages', async () => {
  const copy = await withZeroedPage()
  const { chunks } = await copy.file.snapshot()
  await expect(buffer(chunks)).rejects.toMatchObject({ code: 'CORRUPT' })
  copy.file.check()
  expect(await copy.rows('SELECT x FROM t WHERE rowid = 1')).toEqual([['row 1.']])
}, 60_000)

test('a failure that is unconfirmed before a restart is still unconfirmed after it', async () => {
  const folder = newFolder()
  const first = await withZeroedPage(folder)
  await expect(first.write('DELETE FROM t WHERE rowid = 2000')).rejects.toThrow('damaged')
  const { index } = first.file.stored()
  await first.file.close()
  const { file } = new Copy({}, folder)
  vi.spyOn(file, 'reports').mockImplementation(() => expect.fail('the table is damaged'))
  const status = () => ({ voters: ['a', 'b', 'c'], learners: [] })
  const silent = () => new Promise<never>(() => {})
  const member = { server: { id: 'a', status, on() {} } } as unknown as DiskMember
  void startComparisons({ propose: silent, query: silent }, member, file)
  await new Promise(setImmediate)
  expect(file.unconfirmedIndex()).toBe(index)
}, 60_000)

test('overlapping failures withhold only the results after the first unconfirmed one', async () => {
  const copy = await withZeroedPage()
  const confirms: (() => void)[] = []
  copy.file.confirmFailure = () => new Promise((confirm) => confirms.push(confirm))
  const indexes = []
  for (let i = 0; i < 3; i++) {
    await expect(copy.write('DELETE FROM t WHERE rowid = 2000')).rejects.toThrow('damaged')
    indexes.push(copy.file.stored().index)
  }
  const confirm = async (nth: number): Promise<number | null> => {
    confirms[nth]?.()
    await new Promise(setImmediate)
    return copy.file.unconfirmedIndex()
  }
  expect(await confirm(1)).toBe(indexes[0])
  expect(await confirm(0)).toBe(indexes[2])
  expect(await confirm(2)).toBeNull()
}, 60_000)

test('a file counts as compared after the checksums of all parts, until it is copied', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)', fill)
  const compareFrom = async (from: Position | null): Promise<void> => {
    if (from !== null)
      await compareFrom(((await copy.propose(['checksum', from, ''])) as Checksum)[1])
  }
  await compareFrom(['t'])
  expect(copy.file.comparedIndex()).toBeNull()
  await compareFrom([''])
  expect(copy.file.comparedIndex()).toBe(copy.file.stored().index)
  await buffer((await copy.file.snapshot()).chunks)
  expect(copy.file.comparedIndex()).toBeNull()
}, 60_000)

/** Two members, of which the listed ones have a zeroed page. */
async function pairWithZeroedPage(damaged: string[]): Promise<[DatabaseMember, DatabaseMember]> {
  const folder = newFolder()
  const servers = (await freePorts(2)).map((port, at) => `${'ab'[at]}=127.0.0.1:${port}`).join()
  const open = async (id: string): Promise<DatabaseMember> => {
    const settings = { id, servers, dataDir: join(folder, id), bootstrap: true, timeoutMs: 30_000 }
    const member = await openDatabase({ ...settings, migrations: [`${schema}; ${fill}`] })
    onTestFinished(() => member.close())
    await member.ready()
    return member
  }
  const first = await Promise.all([open('a'), open('b')])
  for (const member of first) await member.get('SELECT x FROM t WHERE rowid = 1')
  await Promise.all(first.map((member) => member.close()))
  for (const id of damaged) zeroPage(join(folder, id, 'machines/main'))
  return Promise.all([open('a'), open('b')])
}

/** Like `pairWithZeroedPage`, and member a has met its damage. */
async function pairWithDamage(damaged: string[]): Promise<[DatabaseMember, DatabaseMember]> {
  const pair = await pairWithZeroedPage(damaged)
  await expect(pair[0].get('SELECT x FROM t WHERE rowid = 2000')).rejects.toThrow('damaged')
  return pair
}

test('members that all have a damaged page keep serving the other pages', async () => {
  const pair = await pairWithDamage(['a', 'b'])
  const warnings: string[] = []
  pair[0].server.on('warning', ({ code, text }) => warnings.push(`${code} ${text}`))
  const asking = "SELECT DISTINCT member FROM _kontiki_reports WHERE run = 'pages'"
  await waitFor('both know', async () => (await pair[0].all(asking)).length === 2, 30_000)
  for (const member of pair) {
    await member.run("INSERT INTO t VALUES ('new')")
    expect(await member.get('SELECT x FROM t WHERE rowid = 1')).toEqual({ x: 'row 1.' })
    expect(member.server.status().cluster?.repairs).toBeUndefined()
  }
  const warning = /^DAMAGE server a has found no intact copy .*1\.sqlite is damaged.*a backup$/s
  await waitFor('the warning', () => warnings.some((one) => warning.test(one)), 60_000)
}, 120_000)

test('a damaged file is replaced when another voter has an intact one', async () => {
  const [a] = await pairWithDamage(['a'])
  await waitFor('a is intact', () => a.server.status().cluster?.repairs?.pending === null, 60_000)
  expect(await a.get('SELECT x FROM t WHERE rowid = 2000')).toEqual({ x: 'row 2000.' })
}, 120_000)

test.each(['a', 'b'])(
  'a member that alone lacks a write sends no wrong result, while %s leads',
  async (leader) => {
    const [a, b] = await pairWithZeroedPage(['a'])
    const admin = openAdmin({ servers: a.server.address })
    onTestFinished(() => admin.close())
    await admin.transferLeadership(leader)
    await a.run('INSERT INTO u VALUES (0)')
    const insert = { sql: 'INSERT INTO u VALUES (1)' }
    const first = a.batch([{ sql: "UPDATE t SET x = '' WHERE rowid = 2000" }, insert])
    const [earlier, second] = await Promise.allSettled([first, a.batch([insert])])
    const conflict = { reason: { code: 'SQLITE_CONSTRAINT_PRIMARYKEY' } }
    // The first write may also fail in its trial on the damaged copy, or come second.
    const wasApplied = (await b.get('SELECT x FROM t WHERE rowid = 2000'))?.x === ''
    const expected = wasApplied ? conflict : { status: 'fulfilled' }
    expect(second, `after ${JSON.stringify(earlier)}`).toMatchObject(expected)
  },
  120_000,
)
