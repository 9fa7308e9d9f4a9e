/** A program with `openDatabase`. It has the procedure of the bank's transfers. */
import { openDatabase, type Transaction } from '@kontiki/sqlite'
import { givenSettings } from './given-settings.ts'

function transfer(tx: Transaction, id: number, from: number, to: number, amount: number): void {
  const source = tx.get<{ balance: number }>('SELECT balance FROM accounts WHERE id = ?', [from])
  if ((source?.balance ?? 0) < amount) throw new Error('the balance is too low')
  tx.run('UPDATE accounts SET balance = balance - ? WHERE id = ?', [amount, from])
  tx.run('UPDATE accounts SET balance = balance + ? WHERE id = ?', [amount, to])
  const record = 'INSERT INTO transfers (id, source, target, amount) VALUES (?, ?, ?, ?)'
  tx.run(record, [id, from, to, amount])
}

const settings = givenSettings()
const db = await openDatabase({ ...settings, procedures: { transfer: { 1: transfer } } })
db.server.on('warning', ({ text }) => console.error(text))
db.server.on('error', (error) => console.error(error.message))
console.error(`listening on ${db.server.address}`)
