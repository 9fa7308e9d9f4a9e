/** A member of a store, or for the last number its client. A result is [what, unit, value]. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { setTimeout as delay } from 'node:timers/promises'
import { bytesCodec, connectStore, openAdmin, openStore } from 'kontiki'
import { answerParent } from '../load/group.mjs'
import { median } from '../load/table.mjs'

const { number, ports, directory, payloadBytes } = JSON.parse(process.argv[2])
const servers = Object.fromEntries(
  ports.slice(0, -1).map((port, at) => [`s${at}`, `127.0.0.1:${port}`]),
)
const id = `s${number}`
const value = new Uint8Array(payloadBytes).fill(120)
const connect = () => connectStore({ servers, timeoutMs: 60_000, values: bytesCodec })
let store = null

async function start() {
  const dataDir = join(directory, id)
  const bootstrap = !existsSync(dataDir)
  store = id in servers ? await openStore({ id, servers, dataDir, bootstrap }) : connect()
  await store.ready()
}

/** Runs an operation for each number below `count`, 256 at a time. Resolves with the seconds. */
async function repeat(count, operation) {
  const began = performance.now()
  let next = 0
  const work = async () => {
    while (next < count) await operation(next++)
  }
  await Promise.all(Array.from({ length: 256 }, work))
  return (performance.now() - began) / 1000
}

/** The keys have 16 bytes, and arrive in a scattered order. */
function fill({ keys }) {
  const name = (at) => String(Math.imul(at, 2_654_435_761) >>> 0).padStart(10, '0')
  return repeat(keys, (at) => store.put(`users/${name(at)}`, value))
}

function memory() {
  return { bytes: process.memoryUsage.rss(), keys: store.server.status().machine.keys }
}

async function snapshot() {
  const admin = openAdmin({ servers })
  await admin.members()
  const pauses = monitorEventLoopDelay({ resolution: 1 })
  pauses.enable()
  const seconds = await repeat(1, () => admin.takeSnapshot(servers[id]))
  pauses.disable()
  await admin.close()
  return [
    ['snapshot', 's', seconds],
    ['longest pause of the event loop during it', 'ms', pauses.max / 1e6],
  ]
}

/** Each put waits until all watchers have received the one before. */
async function watch({ watchers, measureMs }) {
  const stop = new AbortController()
  const fromRevision = (await store.put('watched', value)).revision + 1
  const settings = { fromRevision, signal: stop.signal }
  const watches = Array.from({ length: watchers }, () => store.watch('watched', settings))
  const timesMs = []
  for (const end = performance.now() + measureMs; performance.now() < end; ) {
    const began = performance.now()
    const next = watches.map((one) => one.next())
    const [{ revision }, ...changes] = await Promise.all([store.put('watched', value), ...next])
    if (changes.some((one) => one.value.revision !== revision)) throw new Error('a wrong change')
    timesMs.push(performance.now() - began)
  }
  stop.abort()
  return [['from a put until all watchers have it, median', 'ms', median(timesMs)]]
}

/** Keeps leases for longer than their time to live, and then stops renewing them. */
async function lease({ leases }) {
  const holder = connect()
  const held = []
  const seconds = await repeat(leases, async (at) => {
    held[at] = await holder.lease('10s')
    await holder.put(`leased/${at}`, value, { lease: held[at] })
  })
  await delay(15_000)
  const lost = held.filter(({ signal }) => signal.aborted).length
  const began = performance.now()
  await holder.close()
  while (!(await store.entries({ prefix: 'leased/' }, { pageSize: 1 }).next()).done) await delay(20)
  return [
    ['leases granted, each with a key', 'leases/s', leases / seconds],
    ['leases lost in 15 s', 'leases', lost],
    ['from the end of the client until all keys are gone', 's', (performance.now() - began) / 1000],
  ]
}

answerParent({ start, fill, memory, snapshot, watch, lease })
