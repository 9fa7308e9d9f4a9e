/**
 * A member with the real runtime, as a program. It runs a mixed load for the input line `load`, and
 * prints what it has counted since the last time for the line `counts`.
 */
import { createInterface } from 'node:readline'
import { decodeCommand, isHoldCommand } from '../../src/engine/commands.ts'
import { openDatabase } from '../../src/index.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { HelperProcess } from '../../src/member/helper-process.ts'
import { Trials } from '../../src/member/trials.ts'

export interface Counts {
  inHelpers: number
  trials: number
  /**
   * Hold flags do not count. A client whose pass has expired in a pause sets the flag beside the
   * leader, which adds one small entry to that transaction. Checksums do not count either, because
   * their number depends on how long the load takes.
   */
  entries: number
}

const counts: Counts = { inHelpers: 0, trials: 0, entries: 0 }

const isChecksum = (command: Uint8Array): boolean => decodeCommand(command)[0] === 'checksum'

const runJob = HelperProcess.prototype.run
HelperProcess.prototype.run = function (job, signal) {
  const [name, entry] = job as [string, { command: Uint8Array }]
  const isWrite = name === 'apply' && !isChecksum(entry.command)
  if (isWrite || name === 'read' || name === 'runTrial') counts.inHelpers += 1
  return runJob.call(this, job, signal)
}

const runTrial = Trials.prototype.run
Trials.prototype.run = function (request) {
  counts.trials += 1
  return runTrial.call(this, request)
}

const ignoredIndexes = new Set<number>()
const applyBatch = DatabaseFile.prototype.apply
DatabaseFile.prototype.apply = function (batch) {
  for (const { index, command } of batch.commands) {
    if (isHoldCommand(command) || isChecksum(command)) ignoredIndexes.add(index)
  }
  return applyBatch.call(this, batch)
}

const schema = `CREATE TABLE items (id INTEGER PRIMARY KEY, cart INTEGER, amount INTEGER);
  CREATE INDEX by_cart ON items (cart);
  WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 500)
  INSERT INTO items SELECT i, i % 10, 0 FROM n`
const select = 'SELECT * FROM items WHERE cart = ?'
const update = 'UPDATE items SET amount = amount + 1 WHERE id = ?'

const db = await openDatabase({ ...JSON.parse(process.argv[2] ?? ''), migrations: [schema] })
await db.ready()

async function runLoad(): Promise<void> {
  for (let id = 1; id <= 20; id++) {
    for (let i = 0; i < 50; i++) await db.all(select, [i % 10], { consistency: 'stale' })
    await db.run(update, [id])
    await db.all(select, [id % 10])
    await db.batch([id, id + 1].map((one) => ({ sql: update, params: [one] })))
    await db.transaction(async (tx) => {
      await tx.all(select, [id % 10])
      await tx.run(update, [id])
    })
  }
}

let countedIndex = 0
for await (const line of createInterface(process.stdin)) {
  if (line === 'load') await runLoad()
  // This query waits until the member has applied all writes.
  await db.get('SELECT 1')
  const { lastApplied } = db.server.status()
  const entries = lastApplied - countedIndex - ignoredIndexes.size
  process.stdout.write(`${JSON.stringify({ ...counts, entries })}\n`)
  if (line !== 'counts') continue
  countedIndex = lastApplied
  ignoredIndexes.clear()
  Object.assign(counts, { inHelpers: 0, trials: 0 })
}
await db.close()
