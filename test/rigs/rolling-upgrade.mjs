// Upgrades three servers with TLS from the last release to the current code, one after the other,
// under 2,000 writes a second. The first attempt is rolled back before its last server. Each server
// takes a snapshot before it stops, so that the other program reads both a snapshot and a log. The
// exit status is 1 if a write failed, was lost or repeated, or took a second, or if the machine did
// not reach the rate.
//
//   npm run tool -- rolling-upgrade
//   npm run tool -- rolling-upgrade --json   prints one JSON object
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import { StoreProcesses, waitFor } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin, openClient } from 'kontiki'
import { writeCertificates } from '../../packages/server/dist/certificates/authority.js'
import { lastRelease, readRelease } from '../../scripts/bundle.mjs'
import { helpIfAsked } from '../../scripts/help.mjs'

helpIfAsked(import.meta.url)

const writesPerSecond = 2000
const rateMin = 0.98 * writesPerSecond
const pauseMaxMs = 1000
const keys = 1000
/** On a machine that is too slow, further writes are left out, and the reported rate is lower. */
const waitingMax = 2000
/** How long each mix of programs runs. */
const stepMs = 1000
const timeoutMs = 120_000

const names = ['a', 'b', 'c']
const host = '127.0.0.1'
const processes = await StoreProcesses.onFreePorts(names)
const { folder, addresses, running } = processes
const servers = processes.list()

function serve(id, program) {
  return processes.start(id, { program: [process.execPath, program], flags: ['--tls', id] })
}

/** Writes at a fixed rate. Returns a function that ends it, and returns the measurements. */
function startWriting(store) {
  const startedAt = performance.now()
  const seen = { written: 0, failed: [], longestMs: 0 }
  let [due, waiting] = [0, 0]
  const write = async (key) => {
    const sentAt = performance.now()
    waiting += 1
    try {
      await store.put(key, 'a value')
      seen.written += 1
    } catch (error) {
      seen.failed.push(error.message)
    }
    waiting -= 1
    seen.longestMs = Math.max(seen.longestMs, Math.round(performance.now() - sentAt))
  }
  const seconds = () => (performance.now() - startedAt) / 1000
  const timer = setInterval(() => {
    for (const last = seconds() * writesPerSecond; due < last; due++) {
      if (waiting < waitingMax) void write(`key${due % keys}`)
    }
  }, 5)
  return async () => {
    clearInterval(timer)
    await waitFor('all writes are answered', () => waiting === 0, timeoutMs)
    return { ...seen, perSecond: Math.round(seen.written / seconds()) }
  }
}

/** Waits until all servers answer, and their statuses are as wanted. */
function statusesWhen(client, what, isWanted) {
  const look = async () => {
    const all = (await client.status()).map(({ status }) => status)
    return !all.includes(null) && isWanted(all) && all
  }
  return waitFor(what, look, timeoutMs, 100)
}

async function restart(id, program, admin, client) {
  await waitFor(`${id} has a snapshot`, () => admin.takeSnapshot(addresses[id]), timeoutMs)
  await sleep(stepMs)
  await processes.stop(id)
  await serve(id, program)
  const { commitIndex } = await admin.members({ timeoutMs })
  const hasAll = ({ lastApplied }) => lastApplied >= commitIndex
  await statusesWhen(client, `${id} has caught up`, (all) => all.every(hasAll))
}

async function rollBackAndUpgrade(release) {
  const old = join(folder, `${release}.mjs`)
  writeFileSync(old, readRelease())
  writeCertificates(folder, [...names.map((name) => ({ name, host })), { name: 'app' }], 1)
  await Promise.all(names.map((id) => serve(id, old)))
  const cluster = { servers, tls: join(folder, 'app') }
  const [admin, client] = [openAdmin(cluster), openClient(cluster)]
  const store = connectStore({ ...cluster, timeoutMs })
  await store.put('first', 0)
  const { modRevision } = await store.get('first')
  const stopWriting = startWriting(store)
  for (const program of [kontikiPath, old]) {
    for (const id of names.slice(0, -1)) await restart(id, program, admin, client)
  }
  for (const id of names) await restart(id, kontikiPath, admin, client)
  const seen = await stopWriting()
  const stateOf = ({ lastApplied, digest, machine }) =>
    [lastApplied, digest, machine.revision].join()
  const agree = (all) => new Set(all.map(stateOf)).size === 1
  const [{ machine }] = await statusesWhen(client, 'all servers have the same state', agree)
  return { release, ...seen, applied: machine.revision - modRevision }
}

try {
  const { values } = parseArgs({ options: { json: { type: 'boolean' } } })
  const result = await rollBackAndUpgrade(lastRelease)
  const { release, written, failed, applied, perSecond, longestMs } = result
  const lines = [
    `three servers went from ${release} to the current code, after a rollback`,
    `${written} writes (${perSecond} a second), ${failed.length} failed, ${applied} applied`,
    `the longest wait for an answer: ${longestMs} ms; it must be below ${pauseMaxMs} ms`,
    ...failed.slice(0, 5),
  ]
  console.log(values.json ? JSON.stringify(result) : lines.join('\n'))
  const isCorrect = failed.length === 0 && applied === written
  process.exitCode = isCorrect && longestMs < pauseMaxMs && perSecond >= rateMin ? 0 : 1
} catch (error) {
  console.error(`rolling-upgrade: ${error.message}`)
  for (const { name, death } of running.values()) if (death) console.error(`${name} ended ${death}`)
  process.exitCode = error.code?.startsWith('ERR_PARSE_ARGS') ? 2 : 1
}
await processes.remove()
process.exit()
