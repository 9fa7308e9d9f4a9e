/** A large database: the memory of its servers, a restart, and a new member. It needs Linux. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from '@kontiki/sqlite'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { Cluster, type Member } from './cluster.ts'

const mebibyte = 1024 * 1024

const toMegabytes = (bytes: number): number => Math.round(bytes / 1e6)

/** 4 MiB, from a short log entry. */
const fill = `WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1024)
  INSERT INTO items (data) SELECT randomblob(3990) FROM n`

/** No election may happen while a member is added. A busy machine needs a longer `timeoutMs`. */
export async function large(mebibytes: number, timeoutMs?: number): Promise<void> {
  const timeouts = timeoutMs && {
    electionTimeoutMinMs: timeoutMs,
    electionTimeoutMaxMs: 2 * timeoutMs,
  }
  // The log must be trimmed, so that the new member receives the file.
  const cluster = new Cluster({ raft: { trailingEntriesMax: 10, ...timeouts } }, false)
  const peaks = { server: 0, withHelpers: 0, byProcess: [0] }
  const meter = setInterval(() => {
    for (const program of cluster.programs.values()) {
      const [server = 0, ...helpers] = memoryOf(program.child.pid ?? 0)
      peaks.server = Math.max(peaks.server, server)
      const withHelpers = helpers.reduce((a, b) => a + b, server)
      if (withHelpers <= peaks.withHelpers) continue
      peaks.withHelpers = withHelpers
      peaks.byProcess = [server, ...helpers]
    }
  }, 200)
  try {
    await cluster.start(3)
    const db = cluster.connect(cluster.members, [
      'CREATE TABLE items (id INTEGER PRIMARY KEY, data)',
    ])
    for (let filled = 0; filled < mebibytes; filled += 4) await db.run(fill)
    await restart(cluster, db)
    await grow(cluster, db)
    await db.close()
    cluster.checkAlive()
  } finally {
    clearInterval(meter)
    await cluster.stop()
  }
  const [server, all] = [peaks.server, peaks.withHelpers].map(toMegabytes)
  console.log(`resident: at most ${server} MB in a server, and ${all} MB with its helpers`)
  const sum = peaks.byProcess.map(toMegabytes).join(' + ')
  assert(peaks.withHelpers < 300e6, `a server and its helpers need 300 MB or more: ${sum}`)
  console.log('passed')
}

async function restart(cluster: Cluster, db: Database): Promise<void> {
  const statuses = await Promise.all(cluster.members.map((member) => cluster.status(member)))
  const at = statuses.findIndex(({ role }) => role === 'follower')
  const member = cluster.members[at] as Member
  const { lastInsertRowid } = await db.run("INSERT INTO items (data) VALUES ('last')")
  const began = performance.now()
  await cluster.restart(member)
  const copy = cluster.connect([member])
  const find = 'SELECT 1 FROM items WHERE id = ?'
  const lastRow = () => copy.get(find, [lastInsertRowid], { consistency: 'stale' })
  await waitFor('the restarted member has the last row', lastRow, Infinity)
  await copy.close()
  const size = Math.round(Number(statuses[at]?.machine.fileBytes) / mebibyte)
  console.log(`${size} MiB: up to date ${Math.round(performance.now() - began)} ms after SIGKILL`)
}

async function grow(cluster: Cluster, db: Database): Promise<void> {
  const [first] = cluster.members as [Member]
  for (const { address } of cluster.members) {
    await cluster.administer((admin) => admin.takeSnapshot(address, { timeoutMs: 600_000 }))
  }
  const { term } = await cluster.status(first)
  const [added] = (await cluster.start(1)) as [Member]
  const began = performance.now()
  let [isOver, writes, longestMs] = [false, 0, 0]
  const write = async (): Promise<void> => {
    for (; !isOver; writes++) {
      const sent = performance.now()
      await db.run('INSERT INTO items (data) VALUES (randomblob(200))')
      longestMs = Math.max(longestMs, performance.now() - sent)
    }
  }
  const showProgress = async (): Promise<void> => {
    for (; !isOver; await sleep(1000)) {
      for (const member of cluster.members) {
        const { copiedBytes, copyBytes } = (await cluster.status(member)).machine
        if (copyBytes) console.error(`${member.id} has copied ${copiedBytes} of ${copyBytes} bytes`)
      }
    }
  }
  const adding = cluster.administer((admin) => {
    return admin.addServer(added.id, added.address, { timeoutMs: 3_600_000 })
  })
  await Promise.all([adding.finally(() => (isOver = true)), write(), showProgress()])
  const seconds = ((performance.now() - began) / 1000).toFixed(1)
  console.log(
    `a new member in ${seconds} s, beside ${writes} writes of at most ${Math.round(longestMs)} ms`,
  )
  // This also waits until the new member has restored its file.
  await db.compare({ timeoutMs: 600_000 })
  assert.equal((await cluster.status(first)).term, term, 'there was an election')
}

/** Returns the resident bytes of a process and of its children, without their shared code. */
function memoryOf(pid: number, field = 'VmRSS'): number[] {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8')
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []
    const own = 1024 * Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1] ?? 0)
    // Until it has started its program, a child shows the memory of its parent.
    const helpers = children.filter((one) =>
      readFileSync(`/proc/${one}/cmdline`).includes('helper'),
    )
    return [own, ...helpers.flatMap((helper) => memoryOf(Number(helper), 'RssAnon'))]
  } catch {
    // The process has ended.
    return []
  }
}
