/** One server of the cluster under test. The leader also creates the load. */
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { openServer } from 'kontiki'
import { answerParent } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'

const { number, ports, directory, payloadBytes, ...more } = JSON.parse(process.argv[2])
const bytesCodec = { encode: (bytes) => bytes, decode: (bytes) => bytes }
const nothing = new Uint8Array(0)
const names = ports.map((_, at) => `s${at + 1}`)
let applied = 0
let server = null

async function start() {
  server = await openServer({
    id: names[number],
    servers: Object.fromEntries(ports.map((port, at) => [names[at], `127.0.0.1:${port}`])),
    dataDir: join(directory, names[number]),
    bootstrap: true,
    stateMachine: {
      apply: () => {
        applied++
        return nothing
      },
      query: () => nothing,
      snapshot: () => [],
      restore: () => {},
    },
    codecs: { command: bytesCodec, query: bytesCodec, result: bytesCodec, answer: bytesCodec },
    timeoutMs: 30_000,
    ...more.options,
  })
  return true
}

/** Runs a load on the server object in the leader's process, with its session. */
function load(settings) {
  const payload = new Uint8Array(payloadBytes).fill(120)
  const query = new Uint8Array(8)
  const operation = settings.read
    ? () => server.query(query, { consistency: settings.read })
    : () => server.propose(payload)
  return closedLoop({ ...settings, operation })
}

function collectGarbage() {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
}

answerParent({
  start,
  leads: () => server.status().role === 'leader',
  run: load,
  applied: () => applied,
  cpu: () => {
    const { user, system } = process.cpuUsage()
    return { cpu: user + system, applied }
  },
  /**
   * Returns the memory after garbage collection. The second collection finds what the first has
   * released.
   */
  collected: () => {
    collectGarbage()
    collectGarbage()
    return process.memoryUsage()
  },
  memory: () => ({ ...process.memoryUsage(), usage: process.resourceUsage() }),
})
