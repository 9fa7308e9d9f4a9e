/** The statements that the transactions of Drizzle send. These tests need no driver. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { DrizzleTransaction } from '../../src/adapters/drizzle/transactions.ts'
import type { Table } from '../../src/index.ts'

type Work = (tx: DrizzleTransaction) => Promise<unknown>

/** Returns a transaction that appends its statements to `sent`. */
function recording(sent: string[], commit = async (): Promise<void> => {}): DrizzleTransaction {
  return new DrizzleTransaction(async () => {
    sent.push('begin')
    return {
      table: async (sql, params) => {
        sent.push(sql.replace('kontiki_', ''))
        return { columns: [sql], rows: [params], changes: 0, lastInsertRowid: 0 } as Table
      },
      hasWritten: () => true,
      commit: () => commit().then(() => void sent.push('commit')),
      rollback: async () => void sent.push('rollback'),
    }
  })
}

/** Runs a callback as Drizzle does. */
async function run(tx: DrizzleTransaction, work: Work): Promise<unknown> {
  await tx.table('begin')
  try {
    const result = await work(tx)
    await tx.table('commit')
    return result
  } catch (error) {
    await tx.table('rollback')
    throw error
  }
}

const nest = (tx: DrizzleTransaction, work: Work) => tx.nest((nested) => run(nested, work))

/** Returns the statements between the beginning and the commit. */
async function sentBy(work: Work): Promise<string> {
  const sent: string[] = []
  await run(recording(sent), work)
  expect([sent.shift(), sent.pop()]).toEqual(['begin', 'commit'])
  return sent.join(', ')
}

const hasEnded = 'its transaction has ended'

test('nested transactions run one after the other, and a failed one is undone', async () => {
  const sent = await sentBy(async (tx) => {
    const failing = nest(tx, (own) => own.table('a').then(() => Promise.reject(new Error('undo'))))
    const next = nest(tx, (own) => nest(own, (innermost) => innermost.table('b', [1])))
    await expect(failing).rejects.toThrow('undo')
    expect(await next).toMatchObject({ columns: ['b'], rows: [[1]] })
  })
  expect(sent).toBe(
    'SAVEPOINT 1, a, ROLLBACK TO 1, RELEASE 1, SAVEPOINT 2, SAVEPOINT 3, b, RELEASE 3, RELEASE 2',
  )
})

test('the commit waits for all nested transactions, but a rollback does not', async () => {
  const slowly: Work = (own) => nextTurn().then(() => own.table('a'))
  const sent = await sentBy(async (tx) => {
    void nest(tx, slowly)
    void nextTurn().then(() => nest(tx, slowly))
  })
  expect(sent).toBe('SAVEPOINT 1, a, RELEASE 1, SAVEPOINT 2, a, RELEASE 2')
  const tx = recording([])
  await tx.table('begin')
  const outlived = nest(tx, slowly)
  await tx.table('rollback')
  await expect(outlived).rejects.toThrow(hasEnded)
})

test('a nested callback can nest through the outer object', async () => {
  const sent = await sentBy((tx) => nest(tx, () => nest(tx, (own) => own.table('a'))))
  expect(sent).toBe('SAVEPOINT 1, SAVEPOINT 2, a, RELEASE 2, RELEASE 1')
})

test('a nested callback does not adopt the calls of another transaction', async () => {
  const sent = await sentBy(async (other) => {
    const own = await sentBy((tx) => nest(tx, () => nest(other, (nested) => nested.table('a'))))
    expect(own).toBe('SAVEPOINT 1, RELEASE 1')
  })
  expect(sent).toBe('SAVEPOINT 1, a, RELEASE 1')
})

test('an ended nested transaction refuses calls, but its branches can use the outer', async () => {
  const sent = await sentBy(async (tx) => {
    let branch: Promise<unknown> | undefined
    const ended = (await nest(tx, async (own) => {
      branch = nextTurn().then(() => nest(tx, (late) => late.table('a')))
      return own
    })) as DrizzleTransaction
    await branch
    await expect(ended.table('b')).rejects.toThrow(hasEnded)
    await expect(ended.table('COMMIT')).rejects.toThrow(hasEnded)
    await nest(tx, () => expect(nest(ended, (own) => own.table('c'))).rejects.toThrow(hasEnded))
  })
  expect(sent).toBe('SAVEPOINT 1, RELEASE 1, SAVEPOINT 2, a, RELEASE 2, SAVEPOINT 3, RELEASE 3')
})

test('after a raw COMMIT, a pragma is kept for the next BEGIN', async () => {
  const sent = await sentBy(async (tx) => {
    await expect(tx.table('BEGIN')).rejects.toThrow('already open')
    for (const sql of ['COMMIT', 'PRAGMA foreign_keys = OFF', 'BEGIN', 'a', 'END']) {
      expect(await tx.table(sql)).toHaveProperty('rows')
    }
    await expect(tx.table('b')).rejects.toThrow(hasEnded)
  })
  expect(sent).toBe('commit, begin, PRAGMA foreign_keys = OFF, a')
})

test('a transaction fails if its raw COMMIT has failed, or it was rolled back', async () => {
  const failing = recording([], () => Promise.reject(new Error('no majority')))
  const ignoring: Work = (tx) => tx.table('COMMIT').catch(() => {})
  await expect(run(failing, ignoring)).rejects.toThrow('no majority')
  await expect(run(recording([]), (tx) => tx.table('ROLLBACK'))).rejects.toThrow(hasEnded)
})
