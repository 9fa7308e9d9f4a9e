// Replaces all servers of a running cluster of three, with one `kontiki member replace` each, while
// clients write. Prints the failed writes and the longest time without an answer. The exit status
// is 1 if a write failed, or took longer than two of the longest election timeouts: leadership is
// transferred, so no write should have to wait for an election. Each server is a separate process.
// An old one is stopped as soon as it is replaced.
//
//   npm run tool -- replace-cluster          prints text
//   npm run tool -- replace-cluster --json   prints one JSON object
import { setTimeout as sleep } from 'node:timers/promises'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import { Program, StoreProcesses } from '@kontiki/testing/internal/process/index.js'
import { connectStore } from 'kontiki'
import { helpIfAsked } from '../../scripts/help.mjs'

helpIfAsked(import.meta.url)

const writers = 4
const electionTimeoutMs = 400
const gapMaxMs = 2 * (2 * electionTimeoutMs)
const flags = ['--election-timeout', `${electionTimeoutMs}ms`]
const initial = ['a', 'b', 'c']
const successors = ['d', 'e', 'f']
const cluster = await StoreProcesses.onFreePorts([...initial, ...successors])

async function replace(old, id) {
  await cluster.start(id, { members: initial, flags })
  const servers = cluster.list([...cluster.running.keys()])
  const args = ['member', 'replace', old, cluster.list([id]), '--servers', servers, '--json']
  const { status, stdout, stderr } = await new Program([process.execPath, kontikiPath, ...args])
    .ended
  if (status !== 0) throw new Error(`replacing ${old} by ${id}: ${stderr}`)
  await cluster.stop(old)
  return JSON.parse(stdout)
}

/** Writes without pauses until `seen.isOver`. */
async function write(store, name, seen) {
  for (let i = 0; !seen.isOver; i++) {
    const startedAt = performance.now()
    try {
      await store.put(name, String(i))
      seen.written += 1
    } catch (error) {
      seen.failed.push(error.message)
    }
    seen.longestMs = Math.max(seen.longestMs, performance.now() - startedAt)
  }
}

async function main() {
  await cluster.startAll({ members: initial, flags })
  const store = connectStore({ servers: cluster.list(initial), timeoutMs: 10_000 })
  await store.put('first', 'there')
  const seen = { written: 0, failed: [], longestMs: 0, isOver: false }
  const writing = Array.from({ length: writers }, (_, i) => write(store, `writer${i}`, seen))
  let members = null
  for (const [at, old] of initial.entries()) members = await replace(old, successors[at])
  const enough = seen.written + 100
  while (seen.written < enough) await sleep(10)
  seen.isOver = true
  await Promise.all(writing)
  await store.close()
  const { written, failed, longestMs } = seen
  const voters = members.members.filter(({ part }) => part === 'voter').map(({ id }) => id)
  const gaps = { longestMs: Math.round(longestMs), gapMaxMs, electionTimeoutMs }
  return { voters, written, failed, ...gaps }
}

try {
  const result = await main()
  const { voters, written, failed, longestMs } = result
  const lines = [
    `a, b and c were replaced by ${voters.join(', ')} while ${writers} clients wrote`,
    `${written} writes, ${failed.length} failed`,
    `the longest wait for an answer: ${longestMs} ms, of ${gapMaxMs} ms that are allowed`,
    `election timeouts: ${electionTimeoutMs} to ${2 * electionTimeoutMs} ms`,
    ...failed.slice(0, 5),
  ]
  console.log(process.argv.includes('--json') ? JSON.stringify(result) : lines.join('\n'))
  process.exitCode = failed.length === 0 && longestMs <= gapMaxMs ? 0 : 1
} catch (error) {
  console.error(`replace-cluster: ${error.message}`)
  process.exitCode = 1
} finally {
  await cluster.remove()
}
