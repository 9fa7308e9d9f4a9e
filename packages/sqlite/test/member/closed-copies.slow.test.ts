/** A member closes its file for a repair, or after a fatal error. Neither is a shutdown. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Replica } from '../../../kontiki/src/consensus/replica/index.ts'
import { connectDatabase, openDatabase } from '../../src/index.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { newFolder } from '../copy.ts'
import { Members } from '../members.ts'

beforeAll(provideDriver, 900_000)

const migrations = ['CREATE TABLE t (x)']

/** Returns a database whose call of `ready` waits for the member's own copy. */
async function waitingForOwnCopy() {
  const dataDir = newFolder()
  const db = await openDatabase({ dataDir, migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  db.server.on('error', () => {})
  await db.ready()
  const { reaching } = DatabaseFile.prototype
  const spy = vi.spyOn(DatabaseFile.prototype, 'reaching')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation(function (this: DatabaseFile) {
    return reaching.call(this, Number.MAX_SAFE_INTEGER)
  })
  const error = db.ready().catch((failure) => failure)
  await waitFor('the wait for the copy', () => spy.mock.calls.length > 0)
  return { db, dataDir, error }
}

test('a wait for the copy rejects with the fatal error of its member', async () => {
  const { db, dataDir, error } = await waitingForOwnCopy()
  rmSync(join(dataDir, 'machines/main/1.sqlite'))
  const failure = { code: 'SERVER_FAILED', message: expect.stringContaining('was deleted') }
  expect(await error).toMatchObject(failure)
  await expect(db.all('SELECT * FROM t', [], { consistency: 'stale' })).rejects.toMatchObject(
    failure,
  )
})

test('a wait for the copy rejects with CLOSED when the program closes the member', async () => {
  const { db, error } = await waitingForOwnCopy()
  await db.close()
  expect(await error).toMatchObject({ code: 'CLOSED' })
})

test('a member writes while a repair has closed its file', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const [a, , c] = await members.openAll({ migrations })
  const writes: Promise<unknown>[] = []
  const { close } = DatabaseFile.prototype
  const spy = vi.spyOn(DatabaseFile.prototype, 'close')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementationOnce(function (this: DatabaseFile) {
    const closed = close.call(this)
    writes.push(c.run('INSERT INTO t SELECT count(*) FROM t').catch((error) => error))
    return closed
  })
  rmSync(join(members.folder, 'c/machines/main/1.sqlite'))
  await waitFor('the repair', () => writes.length > 0)
  expect(await writes[0]).toMatchObject({ changes: 1 })
  expect(await a.all('SELECT x FROM t')).toEqual([{ x: 0 }])
})

test('a query that fails after a repair has begun does not stop the member', async () => {
  const members = new Members()
  onTestFinished(() => members.close())
  const [, , beforeRestart] = await members.openAll({ migrations })
  // A restarted member has a replica at once, so it has not needed a placeholder for its status.
  await beforeRestart.close()
  const c = await members.open(2, { migrations })
  await c.ready()
  const errors: string[] = []
  const warnings: string[] = []
  c.server.on('error', ({ message }) => errors.push(message))
  c.server.on('warning', ({ code }) => warnings.push(code))

  const client = connectDatabase({ servers: c.server.address, timeoutMs: 60_000 })
  onTestFinished(() => client.close())
  onTestFinished(() => void vi.restoreAllMocks())
  let failQuery: ((error: Error) => void) | undefined
  const { read } = DatabaseFile.prototype
  vi.spyOn(DatabaseFile.prototype, 'read').mockImplementation(function (
    this: DatabaseFile,
    ...all
  ) {
    const [[sql]] = all
    if (sql !== 'SELECT x FROM t' || failQuery !== undefined) return read.apply(this, all)
    return new Promise((_, reject) => {
      failQuery = reject
    })
  })
  const rows = client.all('SELECT x FROM t', [], { consistency: 'stale' }).catch((error) => error)
  await waitFor('the query', () => failQuery !== undefined)

  const { retire } = Replica.prototype
  const retiring = vi.spyOn(Replica.prototype, 'retire')
  retiring.mockImplementationOnce(function (this: Replica, begin) {
    retire.call(this, begin)
    c.server.status()
    failQuery?.(Object.assign(new Error('the file was deleted'), { code: 'SQLITE_NOTADB' }))
  })
  rmSync(join(members.folder, 'c/machines/main/1.sqlite'))
  await waitFor('the end of the repair', () => warnings.includes('REPAIRED') || errors.length > 0)
  expect(retiring).toHaveBeenCalled()
  expect(errors).toEqual([])
  expect(await rows).toEqual([])
})
