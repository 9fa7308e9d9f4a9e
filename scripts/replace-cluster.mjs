// Replaces all servers of a running cluster of three, with one `kontiki member replace` each, while
// clients write. Prints the failed writes and the longest time without an answer. The exit status
// is 1 if a write failed, or took longer than two of the longest election timeouts: leadership is
// transferred, so no write should have to wait for an election. Each server is a separate process.
// An old one is stopped as soon as it is replaced.
//
//   node scripts/replace-cluster.mjs          prints text
//   node scripts/replace-cluster.mjs --json   prints one JSON object
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { freePorts } from '@kontiki/server/internal/cli/waiting.js'
import { Program } from '@kontiki/server/internal/process/processes.js'
import { connectStore } from 'kontiki'
import { helpIfAsked } from './help.mjs'

helpIfAsked(import.meta.url)

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const kontiki = join(root, 'bin/kontiki.js')
const folder = mkdtempSync(join(tmpdir(), 'kontiki-replace-'))
const writers = 4
const electionTimeoutMs = 400
const gapMaxMs = 2 * (2 * electionTimeoutMs)
const servers = new Map()

function run(name, ...args) {
  return new Program([process.execPath, kontiki, ...args], { name, cwd: folder })
}

async function serve(id, list, how) {
  const place = ['--id', id, '--servers', list, '--data-dir', id, '--etcd-listen', 'off']
  const server = run(id, 'serve', ...place, how, '--election-timeout', `${electionTimeoutMs}ms`)
  servers.set(id, server)
  await server.listens()
}

async function replace(list, old, id, address) {
  const { status, stdout, stderr } = await run(
    ...[id, 'member', 'replace', old, `${id}=${address}`, '--servers', list, '--json'],
  ).ended
  if (status !== 0) throw new Error(`replacing ${old} by ${id}: ${stderr}`)
  const before = servers.get(old)
  before.signal('SIGTERM')
  await before.ended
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
  const names = ['a', 'b', 'c', 'd', 'e', 'f']
  const ports = await freePorts(names.length)
  const address = Object.fromEntries(names.map((id, i) => [id, `127.0.0.1:${ports[i]}`]))
  const list = (ids) => ids.map((id) => `${id}=${address[id]}`).join(',')
  const founders = list(['a', 'b', 'c'])
  await Promise.all(['a', 'b', 'c'].map((id) => serve(id, founders, '--bootstrap')))
  const store = connectStore({ servers: founders, timeoutMs: 10_000 })
  await store.put('first', 'there')
  const seen = { written: 0, failed: [], longestMs: 0, isOver: false }
  const writing = Array.from({ length: writers }, (_, i) => write(store, `writer${i}`, seen))
  let members = null
  const pairs = [
    ['a', 'd'],
    ['b', 'e'],
    ['c', 'f'],
  ]
  for (const [old, id] of pairs) {
    await serve(id, list([id]), '--join')
    members = await replace(list(names.filter((name) => servers.has(name))), old, id, address[id])
    servers.delete(old)
  }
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
  await Promise.all([...servers.values()].map((server) => server.kill()))
  rmSync(folder, { recursive: true, force: true })
}
