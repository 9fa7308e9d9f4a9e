/** Bank transfers while members are killed, paused, cut off and replaced. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Database, SqlError } from '@kontiki/sqlite'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { partition } from '@kontiki/testing/internal/torture/index.js'
import { KontikiError } from 'kontiki'
import { Random } from 'kontiki/internal/base/random.js'
import { Cluster, type Member } from './cluster.ts'

export const [accounts, startBalance] = [10, 1000]
const clients = 8

/** The outcome of each transfer, by its id. */
export type Outcomes = Map<number, string>

/** Returning members often need a snapshot. */
export const settings = { snapshots: { logEntriesMax: 2000 }, raft: { trailingEntriesMax: 100 } }

/** The id of a transfer is not unique, so that a repeated one would be stored. */
export const schema = `
  CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
  CREATE TABLE transfers (id, source REFERENCES accounts, target REFERENCES accounts, amount,
    at DEFAULT CURRENT_TIMESTAMP, token DEFAULT (randomblob(8)));
  WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${accounts})
    INSERT INTO accounts SELECT i, ${startBalance} FROM n`

type Fault = (cluster: Cluster, member: Member, ms: number) => Promise<void>

export const faults: Readonly<Record<string, Fault>> = {
  async kill(cluster, member, ms) {
    await cluster.kill(member)
    await sleep(ms)
    await cluster.restart(member)
  },
  async pause({ programs }, { id }, ms) {
    programs.get(id)?.signal('SIGSTOP')
    await sleep(ms)
    programs.get(id)?.signal('SIGCONT')
  },
  async partition({ network }, { id }, ms) {
    const cut = partition(new Set([id]))
    network.add(cut)
    await sleep(ms)
    network.remove(cut)
  },
  async replacement(cluster, old) {
    const [{ id, address }] = (await cluster.start(1)) as [Member]
    await cluster.administer((admin) =>
      admin.replaceServer(old.id, id, address, { timeoutMs: 120_000 }),
    )
    cluster.members.splice(cluster.members.indexOf(old), 1)
    await cluster.kill(old)
  },
  async 'kill of all'(cluster) {
    await Promise.all(cluster.members.map((member) => cluster.restart(member)))
  },
}

export async function bank(seconds: number, seed: number): Promise<void> {
  const cluster = new Cluster(settings, true)
  const random = new Random(seed)
  const outcomes: Outcomes = new Map()
  let [isOver, struck] = [false, 0]
  try {
    await cluster.start(3)
    const db = cluster.connect(cluster.members, [schema])
    await db.ready({ timeoutMs: 60_000 })
    const work = async (own: Random): Promise<void> => {
      while (!isOver) await transfer(db, own, outcomes)
    }
    const strike = async (): Promise<void> => {
      const kinds = Object.values(faults)
      for (
        const end = Date.now() + seconds * 1000;
        !isOver && (Date.now() < end || struck < kinds.length);
      ) {
        await sleep(random.integer(500, 2000))
        cluster.checkAlive()
        const fault = kinds[struck++ % kinds.length] as Fault
        await fault(cluster, random.pick(cluster.members), random.integer(500, 3000))
      }
    }
    const tasks = [strike(), ...Array.from({ length: clients }, () => work(random.fork('client')))]
    await Promise.race(tasks).finally(() => (isOver = true))
    await Promise.all(tasks)
    await db.close()
    await check(cluster, outcomes)
  } finally {
    await cluster.stop()
  }
  console.log(`${summary(outcomes)}, ${struck} faults (${Object.keys(faults).join(', ')}): passed`)
}

export function summary(outcomes: Outcomes): string {
  const count = (outcome: string) => [...outcomes.values()].filter((one) => one === outcome).length
  const failed = `${count('notApplied')} refused, ${count('unknown')} unknown`
  return `${count('applied')} transfers, ${failed}`
}

async function transfer(db: Database, random: Random, outcomes: Outcomes): Promise<void> {
  const id = outcomes.size
  outcomes.set(id, 'notApplied')
  const [from, to] = [random.integer(1, accounts), random.integer(1, accounts)]
  const amount = random.integer(1, 200)
  const add = 'UPDATE accounts SET balance = balance + ?1 WHERE id = ?2 AND balance + ?1 >= 0'
  const record = 'INSERT INTO transfers (id, source, target, amount) VALUES (?, ?, ?, ?)'
  try {
    if (random.chance(0.05)) {
      const { total } = (await db.get('SELECT sum(balance) AS total FROM accounts')) ?? {}
      assert.equal(total, accounts * startBalance, 'the total has changed')
    }
    if (random.chance(0.5)) await db.call('transfer', [id, from, to, amount])
    else {
      await db.batch([
        { sql: record, params: [id, from, to, amount] },
        { sql: add, params: [-amount, from], expectRows: 1 },
        { sql: add, params: [amount, to], expectRows: 1 },
      ])
    }
    outcomes.set(id, 'applied')
  } catch (error) {
    const isRefused =
      error instanceof SqlError && /^(CONDITION|PROCEDURE|NOT_ACTIVE)/.test(error.code)
    if (error instanceof KontikiError && !(error instanceof SqlError))
      outcomes.set(id, error.outcome)
    else if (!isRefused) throw error
  }
}

/** Checks that the copies are equal, and that each has exactly the transfers that it must have. */
export async function check(cluster: Cluster, outcomes: Outcomes): Promise<void> {
  const db = cluster.connect()
  await db.compare()
  const contents = []
  const last = await db.get('SELECT count(*) FROM transfers')
  for (const member of cluster.members) {
    const copy = cluster.connect([member])
    const read = async (sql: string) => (await copy.table(sql, [], { consistency: 'stale' })).rows
    const count = async () => (await read('SELECT count(*) FROM transfers'))[0]?.[0]
    await waitFor(`${member.id} is up to date`, async () => (await count()) === last?.['count(*)'])
    assert.deepEqual(await read('PRAGMA integrity_check'), [['ok']])
    const transfers = []
    for (let at = 0; at < Number(await count()); at += 10_000) {
      transfers.push(...(await read(`SELECT * FROM transfers WHERE rowid > ${at} LIMIT 10000`)))
    }
    contents.push({ transfers, balances: (await read('SELECT balance FROM accounts')).flat() })
    await copy.close()
  }
  await db.close()
  cluster.checkAlive()
  const [first] = contents as [(typeof contents)[number]]
  for (const other of contents) assert.deepEqual(other, first, 'the copies differ')
  const balances = new Array<number>(accounts).fill(startBalance)
  const stored = new Set<number>()
  for (const [id, from, to, amount] of first.transfers as [number, number, number, number][]) {
    assert(!stored.has(id), `transfer ${id} was repeated`)
    assert(outcomes.get(id) !== 'notApplied', `transfer ${id} was refused, and is stored`)
    stored.add(id)
    balances[from - 1] = Number(balances[from - 1]) - amount
    balances[to - 1] = Number(balances[to - 1]) + amount
  }
  for (const [id, outcome] of outcomes) {
    assert(outcome !== 'applied' || stored.has(id), `transfer ${id} was lost`)
  }
  assert.deepEqual(first.balances, balances, 'the balances do not follow from the transfers')
  assert(stored.size > 0, 'no transfer was applied')
}
