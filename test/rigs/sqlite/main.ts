/** `npm run tool -- sqlite`: long tests of the replicated SQLite database, with real processes. */
import { bank } from './bank.ts'
import { provideDriver } from './driver.ts'
import { drizzleBank } from './drizzle-bank.ts'
import { large } from './large.ts'
import { backfill, longTransaction, rollingRestarts } from './traffic.ts'

const usage = `usage: npm run tool -- sqlite COMMAND
  bank [SECONDS] [SEED]     transfers under faults (600, 1)
  drizzle [SECONDS] [SEED]  the same with Drizzle's transaction() (300, 1)
  large [MIB] [MS]          a large database (5120), an election timeout
  statements [COUNT]        a long transaction beside inserts (3000)
  backfill [MB]             a backfill and an index beside inserts (100)
  restarts [DEPLOYS]        rolling restarts under transactions (20)
  driver                    only compile better-sqlite3, if Node needs it`

const [name = '', ...given] = process.argv.slice(2)
const [size, second] = given.map(Number)
const tasks = new Map([
  ['bank', () => bank(size ?? 600, second ?? 1)],
  ['drizzle', () => drizzleBank(size ?? 300, second ?? 1)],
  ['large', () => large(size ?? 5120, second)],
  ['statements', () => longTransaction(size ?? 3000)],
  ['backfill', () => backfill(size ?? 100)],
  ['restarts', () => rollingRestarts(size ?? 20)],
  ['driver', async () => {}],
])
const task = tasks.get(name)
if (task === undefined || !given.every((text) => /^[1-9]\d*$/.test(text))) {
  console.error(usage)
  process.exit(name === '--help' ? 0 : 2)
}
await provideDriver()
await task()
