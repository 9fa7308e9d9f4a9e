/** A member of a store, or for the last number the client that creates the load. */
import { join } from 'node:path'
import { bytesCodec, connectStore, openStore } from 'kontiki'
import { answerParent } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'

const given = JSON.parse(process.argv[2])
const { number, ports, directory, payloadBytes, options, clients = 1 } = given
// Clients have a port in the list too, but do not use it.
const servers = ports.length - clients
const addresses = Object.fromEntries(
  ports.slice(0, servers).map((port, at) => [`s${at + 1}`, `127.0.0.1:${port}`]),
)

const keys = 1000
let server = null
let store = null

async function start() {
  if (number < servers) {
    const id = `s${number + 1}`
    const dataDir = join(directory, id)
    const settings = { id, servers: addresses, dataDir, bootstrap: true, ...options }
    server = (await openStore(settings)).server
    return
  }
  store = connectStore({ servers: addresses, timeoutMs: 30_000, values: bytesCodec })
  await store.put('key-0', value)
}

const value = new Uint8Array(payloadBytes).fill(120)
let turn = 0
const nextKey = () => `key-${turn++ % keys}`
const operations = {
  put: () => store.put(nextKey(), value),
  get: () => store.get(nextKey()),
  mixed: () => (turn % 10 === 0 ? store.put(nextKey(), value) : store.get(nextKey())),
}

answerParent({
  start,
  leads: () => server?.status().role === 'leader',
  cpu: () => {
    const { user, system } = process.cpuUsage()
    return user + system
  },
  run: ({ kind, ...settings }) => closedLoop({ ...settings, operation: operations[kind] }),
})
