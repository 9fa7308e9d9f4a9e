/**
 * Benchmark of the write lock in simulated time, where computing is free. It estimates the rate of
 * the benchmark `service` that the lock would allow on separate hosts.
 */
import { Random } from 'kontiki/internal/base/random.js'
import type { Row, Settings } from '../load/benchmark.js'
import { figure } from '../load/table.mjs'
import { RateSearch } from './rate-search.js'
import { openSimulatedHosts, type SimulatedHosts } from './simulated-hosts.ts'
import { p99MsMax } from './step.js'
import { p99Of } from './traffic.js'

export const about =
  "an estimate for separate hosts: the service's rate that the write lock allows, in simulated " +
  'time where computing is free'

export const measureMs = 3000

export const roundsMax = 1

const hopsMs = [5, 2, 1, 0.5, 0.25]

/** The shares of the service's requests. Inserts, updates and jobs each cause one plain write. */
const plainShare = 0.25
const transactionShare = 0.05

const schema = `
  CREATE TABLE items (id INTEGER PRIMARY KEY, value INTEGER);
  CREATE TABLE counter (value INTEGER);
  INSERT INTO counter VALUES (0)`

export async function run({ measureMs }: Settings): Promise<Row[]> {
  const rows: Row[] = []
  let firstRate = 1000
  for (const hopMs of hopsMs) {
    const hosts = await openSimulatedHosts(hopMs, schema)
    const search = new RateSearch(firstRate, { isNear: false })
    console.log(`hops of ${hopMs} ms`)
    while (!search.isOver) await search.step((rate) => passes(hosts, rate, measureMs))
    await hosts.close()
    const what = `estimated limit of the write lock, hops of ${hopMs} ms`
    rows.push({ what, value: search.highest, unit: 'requests/s' })
    firstRate = 1.5 * search.highest || firstRate
  }
  return rows
}

/** Offers the SQL writes of a rate of requests, at random times, and prints the result. */
async function passes(hosts: SimulatedHosts, rate: number, ms: number): Promise<boolean> {
  const random = new Random(1)
  const plain: { latencyMs: number }[] = []
  const transactions: { latencyMs: number }[] = []
  const calls: Promise<unknown>[] = []
  const share = plainShare + transactionShare
  let attempts = 0
  let failures = 0
  for (const untilMs = hosts.nowMs() + ms; hosts.nowMs() < untilMs; ) {
    await hosts.wait((-1000 * Math.log(1 - random.float())) / (rate * share))
    const db = random.pick(hosts.databases)
    const startMs = hosts.nowMs()
    const isPlain = random.chance(plainShare / share)
    // A transaction conflicts with every other call, so a gap in the lock shows as a repeat.
    const call = isPlain
      ? db.run('INSERT INTO items (value) VALUES (1)')
      : db.transaction(async (tx) => {
          attempts++
          const counter = await tx.get('SELECT value FROM counter')
          await tx.run('UPDATE counter SET value = ?', [Number(counter?.value) + 1])
          await tx.run('INSERT INTO items (value) VALUES (2) RETURNING id')
        })
    const record = () =>
      (isPlain ? plain : transactions).push({ latencyMs: hosts.nowMs() - startMs })
    calls.push(call.catch(() => failures++).then(record))
  }
  await Promise.all(calls)
  const [plainMs, transactionMs] = [p99Of(plain), p99Of(transactions)]
  const hasPassed = failures === 0 && Math.max(plainMs, transactionMs) < p99MsMax
  const p99s = `p99 ms of write ${figure(plainMs)}, transaction ${figure(transactionMs)}`
  const counts = `${attempts - transactions.length} repeats, ${failures} failures`
  console.log(`  ${figure(rate)}/s: ${p99s}; ${counts}: ${hasPassed ? 'passed' : 'too high'}`)
  return hasPassed
}
