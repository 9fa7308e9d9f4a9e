/** What makes a transaction conflict, and what happens when its callback runs again. */

import { inspect } from 'node:util'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { decodeCommand } from '../src/engine/commands.ts'
import { revision2 } from '../src/engine/features.ts'
import { encode } from '../src/engine/values.ts'
import type { InteractiveTransaction } from '../src/index.ts'
import { Copy, newFolder } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const insert = (key: string) => `INSERT INTO t VALUES ('${key}')`
const conflict = { code: 'CONFLICT', outcome: 'notApplied' }

async function open(folder?: string): Promise<Copy> {
  const copy = new Copy({}, folder)
  await copy.write('CREATE TABLE t (key TEXT)')
  return copy
}

function watchWarnings(): () => unknown[] {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => spy.mockRestore())
  return () => spy.mock.calls.map(([, options]) => (options as { code?: string })?.code)
}

test('counters that the program has not read cause no conflict, and are true later', async () => {
  const copy = await open()
  const tx = await copy.db.begin()
  expect(await tx.get(`${insert('a')} RETURNING key`)).toEqual({ key: 'a' })
  const inserted = await tx.run(insert('b'))
  const updated = await tx.table('UPDATE t SET key = upper(key)')
  expect(inserted.changes).toBe(1)
  await copy.write(insert('other'))
  await tx.commit()
  expect(inserted).toStrictEqual({ rows: [], changes: 1, lastInsertRowid: 3 })
  expect(inspect(updated)).toContain('changes: 3')
  expect(await copy.rows('SELECT key FROM t')).toEqual([['OTHER'], ['A'], ['B']])
})

test('a counter follows the trial until the program reads it', async () => {
  const copy = await open()
  const tx = await copy.db.begin()
  const inserted = await tx.run(insert('a'))
  await copy.write(insert('other'))
  await tx.get('SELECT 1')
  const own = await tx.get('SELECT key FROM t WHERE rowid = ?', [inserted.lastInsertRowid])
  expect(own).toEqual({ key: 'a' })
  await tx.commit()
})

test.each<[string, (tx: InteractiveTransaction) => Promise<unknown>]>([
  ['a count', (tx) => tx.exec(insert('a')).then(() => tx.get('SELECT max(rowid) FROM t'))],
  ['a rowid', async (tx) => (await tx.run(insert('a'))).lastInsertRowid],
  ['a number of changes', async (tx) => (await tx.run('DELETE FROM t')).changes],
  ['a copied result', async (tx) => ({ ...(await tx.table(insert('a'))) })],
  ['a returned row', (tx) => tx.get(`${insert('a')} RETURNING rowid`)],
  ['the condition of a batch', (tx) => tx.batch([{ sql: 'DELETE FROM t', expectRows: 0 }])],
])('%s that the program has seen must not change', async (_, see) => {
  const copy = await open()
  const tx = await copy.db.begin()
  await see(tx)
  await copy.write(insert('other'))
  await expect(tx.commit()).rejects.toMatchObject(conflict)
  expect(await copy.rows('SELECT key FROM t WHERE rowid = 1')).toEqual([['other']])
})

test('a failed statement leaves no rows, in the trial and at the commit', async () => {
  const copy = await open()
  await copy.db.transaction(async (tx) => {
    await tx.run(insert('a'))
    await expect(tx.run('INSERT OR FAIL INTO t (rowid) VALUES (2), (1)')).rejects.toThrow('UNIQUE')
  })
  expect(await copy.rows('SELECT key FROM t')).toEqual([['a']])
})

test('an exclusive write lock from an earlier leader holds a write back', async () => {
  const copy = await open()
  const { requests } = copy.file
  await copy.propose(['hold'])
  requests.changeRole()
  const early = requests.answer({ kind: 'take', ticket: 'b/1', isWrite: true })
  await requests.answer({ kind: 'keep', ticket: 'a/1', claim: 'the import' })
  expect(await early).toBe('wait')
  await expect(copy.db.run(insert('a'), [], { timeoutMs: 100 })).rejects.toMatchObject({
    code: 'TIMEOUT',
    outcome: 'notApplied',
  })
})

test('a long script of migrations is applied under an exclusive write lock', async () => {
  const copy = new Copy({ migrations: [`CREATE TABLE t (key); ${insert('a')}`] })
  const apply = copy.apply.bind(copy)
  let wasExclusive = false
  copy.apply = (entries) => {
    wasExclusive = copy.file.requests.hasExclusiveLock
    return apply(entries)
  }
  await copy.db.ready()
  expect(wasExclusive).toBe(true)
})

/** Changes the next rowid before each commit. `then` runs before the commit is answered. */
function disturbCommits(copy: Copy, then = (_attempt: number) => {}): void {
  const { propose } = copy.route
  let attempts = 0
  copy.route.propose = async (command) => {
    if (decodeCommand(command)[0] !== 'commit') return propose(command)
    await copy.write(insert('other'))
    return propose(command).finally(() => then(++attempts))
  }
}

test('a counter that is first read during the commit, and then changes, is reported', async () => {
  const warnings = watchWarnings()
  const copy = await open()
  const tx = await copy.db.begin()
  const inserted = await tx.run(insert('a'))
  disturbCommits(copy, (attempt) => attempt === 3 && expect(inserted.lastInsertRowid).toBe(3))
  await tx.commit()
  expect(warnings()).toContain('KONTIKI_READ_DURING_COMMIT')
  expect(inserted.lastInsertRowid).toBe(4)
})

test('only an unread counter that keeps changing needs the third revision', async () => {
  const copy = await open()
  copy.features = [revision2]
  const overtaken = async () => {
    const tx = await copy.db.begin()
    await tx.run(insert('a'))
    await copy.write(insert('other'))
    await tx.commit()
  }
  await overtaken()
  disturbCommits(copy)
  await expect(overtaken()).rejects.toMatchObject(conflict)
})

test('a write on db inside its transaction is applied once, with a warning', async () => {
  const warnings = watchWarnings()
  const copy = await open()
  const conflictingWith = (write: () => Promise<unknown>) => {
    const callback = async (tx: InteractiveTransaction) => {
      await tx.get(`${insert('inside')} RETURNING rowid`)
      await write()
    }
    return copy.db.transaction(callback, { holdMs: 1 })
  }
  await conflictingWith(() => copy.db.run(insert('same')))
  expect(warnings()).toContain('KONTIKI_WRITE_OUTSIDE_TRANSACTION')
  let runs = 0
  const changing = () => copy.db.run(insert(`run ${++runs}`))
  await expect(conflictingWith(changing)).rejects.toThrow('run the statement on tx')
  const nested = () => copy.db.transaction((tx) => tx.run(insert('nested')))
  await expect(conflictingWith(nested)).rejects.toThrow('run the statement on tx')
  await copy.db.run(insert('same'))
  const keys = ['same', 'inside', 'run 1', 'nested', 'same']
  expect(await copy.rows('SELECT key FROM t')).toEqual(keys.map((key) => [key]))
})

test.each(['sync', 'entry'])(
  'held entries keep the trial, and the next %s stores them',
  async (next) => {
    const folder = newFolder()
    const copy = await open(folder)
    const tx = await copy.db.begin({ holdMs: Infinity })
    await tx.run(insert('a'))
    const trials = vi.spyOn(copy.file.requests.trials, 'run')
    await copy.propose(['write', encode(['batch', [insert('held'), [], null]]), false, false])
    await copy.propose(['hold'])
    await tx.run(insert('b'))
    expect(trials.mock.calls[0]).toMatchObject([{ from: 1 }])
    expect(await trials.mock.results[0]?.value).not.toEqual(['again', 'server'])
    await (next === 'sync' ? copy.file.sync(0) : tx.commit())
    await tx.rollback()
    await copy.file.close()
    const other = new Copy()
    await other.apply(copy.log)
    expect(other.results).toEqual(copy.results)
    expect(new Copy({}, folder).file.stored()).toEqual(other.file.stored())
  },
)
