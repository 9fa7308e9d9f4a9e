/** Two accounts, and the process events that the tests of unawaited statements watch. */
import { expect, onTestFinished } from 'vitest'
import type { Database } from '../../src/index.ts'
import { SimulatedCopy } from '../transactions/simulated.ts'

const schema = `CREATE TABLE accounts (id INTEGER PRIMARY KEY,
    balance INTEGER CHECK (balance >= 0), note TEXT);
  INSERT INTO accounts (id, balance) VALUES (1, 100), (2, 100)`
export const unchanged = [100, 100]

export const openCopy = () => new SimulatedCopy({ migrations: [schema] })
export const open = () => openCopy().db
export const balancesOf = async (db: Database) =>
  (await db.table('SELECT balance FROM accounts ORDER BY id')).rows.flat()
export const addSql = (id: number, amount: number) =>
  `UPDATE accounts SET balance = balance + ${amount} WHERE id = ${id}`
export const ignore = () => {}

/** Acts as a server that only logs unhandled rejections. */
export function surviveUnhandled(): void {
  const listeners = process.listeners('unhandledRejection')
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', ignore)
  onTestFinished(() => {
    const left = process.listeners('unhandledRejection')
    process.removeAllListeners('unhandledRejection')
    for (const listener of listeners) process.on('unhandledRejection', listener)
    expect(left).toEqual([ignore])
  })
}
