// Floods three `kontiki serve` on this machine while a client writes, and checks the result. The
// exit status is 1 if a server ended, a write failed, or the servers did not recover in time.
//
//   npm run tool -- flood connections    1100 idle connections to each server's own port and to
//                                        its port for etcd, 100 to that for metrics,
//                                        ulimit -n 1024
//   npm run tool -- flood frames         100000 random and mutated frames to each server
//   npm run tool -- flood memory         400 connections to each server: half start a long request
//                                        and never finish it, half never read the answers
//
// Options: --count N, --open-files N (the servers' limit), --seconds N (how long the connections
// stay open), --seed S (of the frames), --timeout N (of each write, in seconds), --verbose (prints
// the servers' logs).
import { once } from 'node:events'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { freePorts, StoreProcesses, waitUntil } from '@kontiki/testing/internal/process/index.js'
import { connectStore } from 'kontiki'
import { helpIfAsked } from '../../scripts/help.mjs'
import { sendAll } from './fuzz/ports.mjs'
import { HostileFrames, statusQuestion } from './hostile-frames.mjs'

helpIfAsked(import.meta.url)

const host = '127.0.0.1'
const ids = ['a', 'b', 'c']
const writeEveryMs = 10
/** Small, so that the log continually creates files. */
const segmentBytes = 16 * 1024
const recoveryMaxMs = 10_000
const openFilesMargin = 10
const senders = 16
const metricsConnections = 100
/** Several addresses can take more places than one. Only Linux has them without a setup. */
const sources = process.platform === 'linux' ? ['127.0.0.2', '127.0.0.3'] : [host]
/** The preface of HTTP/2, and empty settings. */
const http2Start = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0'

/** Starts a server with a limit on its open files. */
function launch(cluster, id, openFiles, { etcd, metrics }) {
  const others = ['--etcd-listen', `${host}:${etcd}`, '--metrics-listen', `${host}:${metrics}`]
  const limited = ['sh', '-c', `ulimit -n ${openFiles} && exec "$@"`, 'sh']
  return cluster.launch(id, {
    program: [...limited, process.execPath, join(import.meta.dirname, '../../bin/kontiki.js')],
    flags: [...others, '--segment-bytes', `${segmentBytes}`],
  })
}

/**
 * Returns the number of open files and the memory of a server, or null if the system does not
 * provide them or the server has ended.
 */
function usageOf({ child: { pid } }) {
  try {
    const [, kibi] = /^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))
    return { files: readdirSync(`/proc/${pid}/fd`).length, bytes: Number(kibi) * 1024 }
  } catch {
    return null
  }
}

/** Writes one value after another until it is stopped. */
class Writer {
  written = 0
  failures = []
  longestMs = 0
  #isStopped = false

  constructor(servers, timeoutMs) {
    this.store = connectStore({ servers, timeoutMs })
    this.ended = this.#run()
  }

  async #run() {
    while (!this.#isStopped) {
      const began = performance.now()
      try {
        await this.store.put(`key-${this.written % 100}`, 'x'.repeat(100))
        this.written++
      } catch (error) {
        this.failures.push(error.message)
      }
      this.longestMs = Math.max(this.longestMs, performance.now() - began)
      await sleep(writeEveryMs)
    }
  }

  async hasBegun() {
    const hasBegun = await waitUntil(() => this.written >= 20, { timeoutMs: 60_000 })
    if (!hasBegun) throw new Error(`no writes: ${this.failures.at(-1)}`)
    this.failures.length = 0
    this.longestMs = 0
  }

  async stop() {
    this.#isStopped = true
    await this.ended
    await this.store.close()
  }
}

/** Keeps idle connections, and replaces those that are closed. Each sends only its greeting. */
async function floodWithConnections(ports, { count, seconds, otherPorts }) {
  const sockets = new Set()
  let isOver = false
  let made = 0
  const open = (port, greeting) => {
    if (isOver) return
    const socket = connect({ host, port, localAddress: sources[made++ % sources.length] })
    if (greeting !== '') socket.write(greeting)
    sockets.add(socket.resume())
    socket.on('error', () => {})
    socket.on('close', () => {
      sockets.delete(socket)
      setTimeout(open, 500, port, greeting).unref()
    })
  }
  for (const [at, { etcd, metrics }] of otherPorts.entries()) {
    for (let i = 0; i < count; i++) open(ports[at], '')
    for (let i = 0; i < count; i++) open(etcd, i < count / 2 ? '' : http2Start)
    for (let i = 0; i < metricsConnections; i++) open(metrics, '')
  }
  await sleep(seconds * 1000)
  isOver = true
  for (const socket of sockets) socket.destroy()
  return made
}

async function floodMemory(ports, { count, seconds }) {
  const sockets = ports.flatMap((port) => {
    return Array.from({ length: count }, (_, i) => {
      const socket = connect({ host, port }, () => socket.write(i % 2 === 0 ? unfinished : asking))
      socket.on('error', () => {})
      return socket.pause()
    })
  })
  await sleep(seconds * 1000)
  for (const socket of sockets) socket.resetAndDestroy()
  return sockets.length
}

async function floodWithFrames(ports, { count, seed }) {
  const sent = ports.map(async (port, i) => {
    const hostile = new HostileFrames(`${seed}/${i}`, ids)
    let frames = 0
    const send = async () => {
      while (frames < count) {
        const next = hostile.connection()
        frames += next.frames
        await sendAll(port, next.bytes)
      }
    }
    await Promise.all(Array.from({ length: senders }, send))
    return frames
  })
  return (await Promise.all(sent)).reduce((sum, frames) => sum + frames)
}

/** Returns how long a new client waits for its first write, in milliseconds. */
async function newClientMs(servers, timeoutMs) {
  const began = performance.now()
  const store = connectStore({ servers, timeoutMs: 2 * timeoutMs })
  try {
    await store.put('new', 'client')
    return performance.now() - began
  } catch {
    return Number.POSITIVE_INFINITY
  } finally {
    await store.close()
  }
}

/** Returns how long new clients of etcd wait until each server has answered, in milliseconds. */
async function newEtcdClientsMs(otherPorts, timeoutMs) {
  const began = performance.now()
  const signal = AbortSignal.timeout(2 * timeoutMs)
  for (const { etcd } of otherPorts) {
    const put = { method: 'POST', body: '{"key": "bmV3"}', signal }
    const isStored = () => fetch(`http://${host}:${etcd}/v3/kv/put`, put).then(({ ok }) => ok)
    while (!(await isStored().catch(() => false))) {
      if (signal.aborted) return Number.POSITIVE_INFINITY
      await sleep(100)
    }
  }
  return performance.now() - began
}

/** Returns how long it takes until all servers use about as much as before, in milliseconds. */
async function recoveryMs(servers, before, marginBytes) {
  const began = performance.now()
  const isUsual = (server, i) => {
    const [was, is] = [before[i], usageOf(server)]
    if (was === null || is === null) return server.isRunning
    const hasFiles = is.files <= was.files + openFilesMargin
    return hasFiles && is.bytes <= was.bytes + marginBytes
  }
  while (!servers.every(isUsual)) {
    if (performance.now() > began + 2 * recoveryMaxMs) return Number.POSITIVE_INFINITY
    await sleep(100)
  }
  return performance.now() - began
}

/** Prints the table. Returns true if all conditions hold. */
function judge(rows) {
  for (const [what, wanted, seen, isRight] of rows) {
    const mark = isRight ? 'ok  ' : 'FAIL'
    console.log(`${mark}  ${what.padEnd(34)} ${wanted.padEnd(14)} ${seen}`)
  }
  return rows.every(([, , , isRight]) => isRight)
}

const seconds = (ms) => `${(ms / 1000).toFixed(1)} s`
const usageText = (usage) => (usage === null ? '-' : `${usage.files}, ${usage.bytes >> 20} MiB`)
const timed = (what, ms, maxMs) => [what, `${maxMs / 1000} s at most`, seconds(ms), ms <= maxMs]

async function run(options) {
  const { timeoutMs, openFiles } = options
  const free = await freePorts(3 * ids.length)
  const ports = free.splice(0, ids.length)
  const otherPorts = ids.map(() => ({ etcd: free.pop(), metrics: free.pop() }))
  const addresses = Object.fromEntries(ids.map((id, i) => [id, `${host}:${ports[i]}`]))
  const cluster = new StoreProcesses(addresses)
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  process.on('exit', () => rmSync(cluster.folder, { recursive: true, force: true, maxRetries: 10 }))
  const servers = ids.map((id, i) => launch(cluster, id, openFiles, otherPorts[i]))
  await Promise.all(servers.map((server) => server.listens()))
  const writer = new Writer(addresses, timeoutMs)
  await writer.hasBegun()
  const before = servers.map(usageOf)
  const began = performance.now()
  let mostFiles = 0
  const counting = setInterval(() => {
    mostFiles = Math.max(mostFiles, ...servers.map((server) => usageOf(server)?.files ?? 0))
  }, 100)
  // A separate thread floods the servers, so that the writing client is not delayed.
  const given = { ports, options: { ...options, otherPorts } }
  const [sent] = await once(new Worker(new URL(import.meta.url), { workerData: given }), 'message')
  clearInterval(counting)
  const took = performance.now() - began
  const during = servers.map(usageOf)
  const newMs = await newClientMs(addresses, timeoutMs)
  const etcdMs = await newEtcdClientsMs(otherPorts, timeoutMs)
  const usualMs = await recoveryMs(servers, before, floods[options.kind].marginMebi * 2 ** 20)
  const after = servers.map(usageOf)
  await writer.stop()
  const ended = servers.filter(({ isRunning }) => !isRunning)
  for (const { name, death } of ended) console.log(`${name} has ended ${death}`)
  if (options.verbose) for (const { name, stderr } of servers) console.log(`${name}:\n${stderr}`)
  for (const failure of new Set(writer.failures)) console.log(`a write: ${failure}`)
  await Promise.all(servers.map((server) => server.kill()))
  const { written, failures, longestMs } = writer
  console.log(`sent ${sent} in ${seconds(took)}; open files and memory of ${ids.join(', ')}:`)
  for (const [when, usages] of Object.entries({ before, during, after })) {
    console.log(`  ${when.padEnd(7)} ${usages.map(usageText).join(' · ')}`)
  }
  return judge([
    ['servers that ended', '0', `${ended.length}`, ended.length === 0],
    ['failed writes', '0', `${failures.length} of ${written + failures.length}`, !failures.length],
    ['longest write', '', seconds(longestMs), true],
    timed('first write of a new client', newMs, timeoutMs),
    timed('first writes of clients of etcd', etcdMs, timeoutMs),
    ['most open files', `below ${openFiles}`, `${mostFiles}`, mostFiles < openFiles],
    timed('files and memory as before', usualMs, recoveryMaxMs),
  ])
}

const unfinished = Buffer.alloc(2 * 1024 * 1024)
unfinished.writeUInt32BE(unfinished.length)
const asking = Buffer.concat(Array(20_000).fill(statusQuestion))

/**
 * `marginMebi`: by how much a server's memory may have grown. The garbage collector is slow to free
 * what the connections used, which is at most 128 MiB.
 */
const floods = {
  connections: { send: floodWithConnections, count: 1100, marginMebi: 128 },
  frames: { send: floodWithFrames, count: 100_000, marginMebi: 128 },
  memory: { send: floodMemory, count: 400, marginMebi: 384 },
}

function readOptions() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      count: { type: 'string' },
      'open-files': { type: 'string' },
      seconds: { type: 'string' },
      seed: { type: 'string' },
      timeout: { type: 'string' },
      verbose: { type: 'boolean' },
    },
  })
  const [kind] = positionals
  if (!Object.hasOwn(floods, kind ?? '') || positionals.length !== 1) {
    console.error(
      'usage: npm run tool -- flood connections|frames|memory (see the head of the file)',
    )
    process.exit(2)
  }
  return {
    kind,
    count: Number(values.count ?? floods[kind].count),
    openFiles: Number(values['open-files'] ?? 1024),
    seconds: Number(values.seconds ?? 10),
    seed: values.seed ?? '1',
    timeoutMs: Number(values.timeout ?? 5) * 1000,
    verbose: values.verbose === true,
  }
}

if (isMainThread) process.exit((await run(readOptions())) ? 0 : 1)
else {
  const { ports, options } = workerData
  parentPort.postMessage(await floods[options.kind].send(ports, options))
}
