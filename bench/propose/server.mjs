/** One server of the cluster under test. The leader also creates the load. */
import { openServer } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'

const { place, payloadBytes, options } = fromParent()
const bytesCodec = { encode: (bytes) => bytes, decode: (bytes) => bytes }
const nothing = new Uint8Array(0)
let applied = 0
let server = null

async function start() {
  server = await openServer({
    ...place,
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
    ...options,
  })
}

/** Runs a load on the server object in the leader's process, with its session. */
function load(settings) {
  const payload = new Uint8Array(payloadBytes).fill(120)
  return closedLoop({ ...settings, operation: () => server.propose(payload) })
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
})
