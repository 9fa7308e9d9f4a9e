/**
 * A bank in SQLite, which loses or invents money unless its transactions are serializable. Each
 * transfer records the balance that it has read. In the end, replaying the transfers in order must
 * reproduce all reads and all balances, and all members must have the same content.
 */
import {
  type Database,
  defineDatabase,
  type InteractiveTransaction,
  type Transaction,
} from '@kontiki/sqlite'
import type { DiskMachine } from 'kontiki/internal/api/machines/index.js'
import { isDamage } from 'kontiki/internal/consensus/state-machine/index.js'
import { requestBytesMax } from 'kontiki/internal/store/protocol/index.js'
import type { Script, Workload } from '../sim/index.ts'
import { tolerate } from './outages.ts'
import type { Stage } from './stage.ts'

type Transfer = [serial: number, source: number, target: number, amount: number]

const accountCount = 4
const migrations = [
  `CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance);
   INSERT INTO accounts WITH RECURSIVE n (i) AS
     (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < ${accountCount}) SELECT i, 0 FROM n`,
  `PRAGMA foreign_keys = OFF;
   CREATE TABLE transfers (id INTEGER PRIMARY KEY, serial, source REFERENCES accounts, target,
     amount, seen, at DEFAULT (datetime('subsec')), code DEFAULT (randomblob(4)))`,
]
const balanceSql = 'SELECT balance FROM accounts WHERE id = ?'
const insertTransferSql = 'INSERT INTO transfers (serial, source, target, amount, seen) VALUES'

/** The statements of a transfer whose new balances are computed in SQL. */
function statementsOf(transfer: Transfer): { sql: string; params: number[] }[] {
  const [, source, target, amount] = transfer
  const add = 'UPDATE accounts SET balance = balance + ? WHERE id = ?'
  return [
    { sql: `${insertTransferSql} (?, ?, ?, ?, (${balanceSql}))`, params: [...transfer, source] },
    { sql: add, params: [-amount, source] },
    { sql: add, params: [amount, target] },
  ]
}

function transferProcedure(tx: Transaction, ...transfer: Transfer): void {
  for (const { sql, params } of statementsOf(transfer)) tx.run(sql, params)
}

export const bank: DiskMachine<Database> = defineDatabase({
  migrations,
  procedures: { transfer: { 1: transferProcedure } },
})

const failing = { sql: 'UPDATE accounts SET balance = 1', expectRows: 0 }
const deliberateRollback = new Error('the program gives up its transfer')

export class Bank implements Workload {
  readonly #stage: Stage
  /** By serial number: whether a transfer must be stored; null if its outcome is unknown. */
  readonly #isCommittedBySerial: (boolean | null)[] = []
  #seenCount = 0

  constructor(stage: Stage) {
    this.#stage = stage
  }

  /** Runs one audit or one transfer. `work` simulates the program being busy for a time. */
  async use(db: Database, work: (ms: number) => Promise<void>): Promise<void> {
    const { random, isSettling } = this.#stage
    if (isSettling) return
    await this.#despiteDamage(random.chance(0.3) ? this.#audit(db) : this.#transfer(db, work))
  }

  /** Runs one audit. */
  read(db: Database): Promise<void> {
    return this.#despiteDamage(this.#audit(db))
  }

  *afterRecovery(): Script {
    const stage = this.#stage
    const { runtime, bytes } = stage.connect('auditor', 'app')
    const db = runtime.addMachines({}, bytes, { bank }, 5000).machines.bank
    let isAudited = false
    const audit = async (): Promise<void> => {
      // `compare` reads all pages, so a member may detect earlier damage only now.
      await db.compare()
      await this.#transfer(db, async () => {})
      await this.#checkByReplay(db)
      isAudited = true
    }
    const call = (made: Promise<void>) => tolerate(stage, 'auditor', this.#despiteDamage(made))
    const repeat = async (): Promise<void> => {
      for (await call(audit()); !isAudited; await call(audit())) await stage.sleep(500)
    }
    if (stage.random.chance(0.3))
      yield* stage.finish('a large write', call(this.#transferLarge(db)))
    yield* stage.finish('the audit of the bank', repeat())
  }

  /** Awaits a call that was just made. Ignores an error that the damage of a database explains. */
  #despiteDamage(call: Promise<void>): Promise<void> {
    const { faults, serverIds, now } = this.#stage.world
    return call.catch((error) => {
      const damaged = serverIds.filter((id) => faults.has(id, 'damagedDatabase', now))
      const groups = /different contents: (.*)/.exec(`${error}`)?.[1]?.split('; ') ?? []
      const intact = groups.filter((ids) => ids.split(', ').some((id) => !damaged.includes(id)))
      if (intact.length !== 1 && (damaged.length === 0 || !isDamage(error))) throw error
    })
  }

  /** Sends a transfer too large for one request. The leader may crash between its chunks. */
  async #transferLarge(db: Database): Promise<void> {
    const { world, random, marks } = this.#stage
    const { leader, options } = world
    if (leader !== null && random.chance(0.5)) {
      world.later(random.between(0, 30 * (options.delayMeanMs + options.disk.syncMeanMs)), () => {
        leader.crash('kill')
        world.deployment.restart(leader)
      })
    }
    const sql = `UPDATE accounts SET balance = balance + length(?) - ${requestBytesMax}`
    const large = { sql, params: ['x'.repeat(requestBytesMax)] }
    await this.#sendAndRecord(async (transfer) => {
      const statements = [large, ...statementsOf(transfer)]
      await (random.chance(0.5)
        ? db.batch(statements)
        : db.transaction((tx) => tx.batch(statements)))
      marks.hit('SQL write sent in pieces')
    })
  }

  #transfer(db: Database, work: (ms: number) => Promise<void>): Promise<void> {
    const { random } = this.#stage
    return this.#sendAndRecord((transfer) => {
      if (random.chance(0.2)) return this.#withCondition(db, transfer, work)
      if (random.chance(0.6)) return this.#inTransaction(db, transfer, work)
      if (random.chance(0.2)) return db.batch([...statementsOf(transfer), failing])
      return random.chance(0.5) ? db.batch(statementsOf(transfer)) : db.call('transfer', transfer)
    })
  }

  /** Draws a transfer, sends it, and records its outcome. */
  async #sendAndRecord(send: (transfer: Transfer) => Promise<unknown>): Promise<void> {
    const { random } = this.#stage
    const account = (): number => random.integer(0, accountCount - 1)
    const serial = this.#isCommittedBySerial.push(null) - 1
    const transfer: Transfer = [serial, account(), account(), random.integer(1, 1000)]
    try {
      await send(transfer)
      this.#isCommittedBySerial[serial] = true
    } catch (error) {
      const { outcome, code } = error as { readonly outcome?: string; readonly code?: string }
      const isDeliberate = error === deliberateRollback || code === 'CONDITION_FAILED'
      if (isDeliberate || outcome === 'notApplied') this.#isCommittedBySerial[serial] = false
      if (!isDeliberate) throw error
    }
  }

  /** Transfers by read-modify-write. Some transactions are slow, and lose the write lock. */
  async #inTransaction(db: Database, transfer: Transfer, work: (ms: number) => Promise<void>) {
    const { random, marks } = this.#stage
    const [, source, target, amount] = transfer
    let runs = 0
    const run = async (tx: InteractiveTransaction): Promise<void> => {
      if (++runs > 1) marks.hit('SQL transaction repeated after a conflict')
      const add = async (id: number, change: number): Promise<number> => {
        const balance = Number((await tx.get(balanceSql, [id]))?.balance)
        await this.#sometimesWork(work, 0.1)
        await tx.run('UPDATE accounts SET balance = ? WHERE id = ?', [balance + change, id])
        return balance
      }
      const seen = await add(source, -amount)
      if (random.chance(0.1)) throw deliberateRollback
      // A batch that fails must undo only its own statements.
      if (random.chance(0.1)) await tx.batch([failing]).catch(() => {})
      await add(target, amount)
      await tx.exec(`${insertTransferSql} (?, ?, ?, ?, ?)`, [...transfer, seen])
    }
    await db.transaction(run, { optimistic: random.chance(0.5) })
    marks.hit('SQL transaction committed')
  }

  /** Transfers if a balance is unchanged. Only `expectRows` ensures that: no result is read. */
  async #withCondition(db: Database, transfer: Transfer, work: (ms: number) => Promise<void>) {
    const [, source, , amount] = transfer
    const seen = Number((await db.get(balanceSql, [source]))?.balance)
    const sql = 'UPDATE accounts SET balance = balance - ? WHERE id = ? AND balance = ?'
    const debit = { sql, params: [amount, source, seen], expectRows: 1 }
    await db.transaction(async (tx) => {
      await tx.batch([debit, ...statementsOf(transfer).slice(-1)])
      await tx.exec(`${insertTransferSql} (?, ?, ?, ?, ?)`, [...transfer, seen])
      await this.#sometimesWork(work, 0.6)
    })
  }

  async #sometimesWork(work: (ms: number) => Promise<void>, chance: number): Promise<void> {
    const { random, world, isBeforeFaults } = this.#stage
    const ms = !isBeforeFaults && random.chance(chance) ? random.pick([50, 50, 3000]) : 0
    const untilMs = world.now + ms
    if (ms > 50) world.faults.addOutage('cluster', 'slow writer', () => world.now < untilMs)
    if (ms > 0) await work(ms)
  }

  /** Checks that a query sees only complete transfers, and all acknowledged or seen ones. */
  async #audit(db: Database): Promise<void> {
    const least = Math.max(this.#seenCount, this.#isCommittedBySerial.filter(Boolean).length)
    const sql =
      'SELECT sum(balance) AS sum, (SELECT count(*) FROM transfers) AS count FROM accounts'
    const { sum, count } = (await db.get(sql)) ?? {}
    this.#stage.check('transfers are serial', sum !== 0 && `the balances add up to ${sum}`)
    const what = `a query finds ${count} of ${least} transfers`
    this.#stage.check('transfers are visible', !(Number(count) >= least) && what)
    this.#seenCount = Math.max(this.#seenCount, Number(count))
  }

  async #checkByReplay(db: Database): Promise<void> {
    const stage = this.#stage
    const mustExist = [...this.#isCommittedBySerial]
    const read = async (tx: InteractiveTransaction) => ({
      transfers: await tx.table('SELECT serial, source, target, amount, seen FROM transfers'),
      stored: await tx.table('SELECT balance FROM accounts ORDER BY id'),
    })
    const { transfers, stored } = await db.transaction(read, {
      optimistic: stage.random.chance(0.5),
    })
    const rows = transfers.rows as [...Transfer, seen: number][]
    const balances = new Array<number>(accountCount).fill(0)
    for (const [serial, source, target, amount, seen] of rows) {
      const what = `transfer ${serial} has read ${seen}, not ${balances[source]}`
      stage.check('transfers are serial', seen !== balances[source] && what)
      balances[source] = Number(balances[source]) - amount
      balances[target] = Number(balances[target]) + amount
    }
    const what = `the balances are ${stored.rows}, not ${balances}`
    stage.check('transfers are serial', `${stored.rows}` !== `${balances}` && what)
    for (const [serial, isExpected] of mustExist.entries()) {
      const { length } = rows.filter((row) => row[0] === serial)
      const isWrong = isExpected === null ? length > 1 : length !== Number(isExpected)
      stage.check('transfers commit once', isWrong && `transfer ${serial} has ${length} rows`)
    }
  }
}
