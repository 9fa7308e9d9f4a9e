/**
 * An instance of a service. A line of its input starts a load, and the line `stop` ends that load.
 * Each call is reported as `call LOAD RESULT MILLISECONDS`. SIGTERM closes the instance cleanly.
 */
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { openDatabase } from '@kontiki/sqlite'
import { givenSettings } from './given-settings.ts'

const db = await openDatabase(givenSettings())
const running = new Set<Promise<unknown>>()
let timer: NodeJS.Timeout | undefined

/** Reads its rowids, as most ORMs do, and is not repeated after a conflict. */
async function insertTwice(): Promise<void> {
  await using tx = await db.begin()
  await tx.get("INSERT INTO posts (title) VALUES ('first') RETURNING id")
  await sleep(5)
  await tx.get("INSERT INTO posts (title) VALUES ('second') RETURNING id")
  await tx.commit()
}

const loads = {
  inserts: () => db.run("INSERT INTO posts (title) VALUES ('Hello')"),
  queries: () => db.get('SELECT title FROM posts WHERE id = 1', [], { consistency: 'stale' }),
  transactions: insertTwice,
}

export type Load = keyof typeof loads

async function call(load: Load): Promise<void> {
  if (load === 'transactions' && running.size >= 3) return
  const startedAt = performance.now()
  const ended = loads[load]().then(
    () => 'ok',
    ({ code, outcome }) => `${code}/${outcome}`,
  )
  running.add(ended)
  console.error(`call ${load} ${await ended} ${Math.ceil(performance.now() - startedAt)}`)
  running.delete(ended)
}

async function stop(): Promise<void> {
  clearInterval(timer)
  await Promise.all(running)
}

process.once('SIGTERM', async () => {
  await stop()
  await db.close()
  process.exit(0)
})
console.error(`listening on ${db.server.address}`)
for await (const line of createInterface({ input: process.stdin })) {
  await (line === 'stop' ? stop() : db.ready())
  if (line !== 'stop') timer = setInterval(call, 10, line as Load)
  console.error('done')
}
