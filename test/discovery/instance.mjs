// A program with a member of a store, as each instance of a deployment runs it. Its argument has
// the settings. It writes all the time, and prints each acknowledged key.
import { setTimeout as sleep } from 'node:timers/promises'
import { openStore } from 'kontiki'

const print = (line) => process.stdout.write(`${line}\n`)
const log = (line) => process.stderr.write(`${line}\n`)

const store = await openStore(JSON.parse(process.argv[2]))
const { server } = store
server.on('decision', ({ text }) => log(text))
server.on('warning', ({ code, text }) => log(`${code} ${text}`))

const stopping = new AbortController()
const { signal } = stopping
process.on('SIGTERM', () => stopping.abort())
log(`listening on ${server.address}`)

await store.ready({ signal }).catch(() => {})
if (!signal.aborted) print(`ready ${server.status().cluster.clusterId}`)
for (let count = 0; !signal.aborted; count++) {
  const key = `keys/${server.id}/${count}`
  await store.put(key, count).then(
    () => print(`written ${key}`),
    (error) => print(`failed ${error.message}`),
  )
  await sleep(50)
}
await store.close()
