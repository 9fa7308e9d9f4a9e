/** An instance of a service, for checks.ts. It counts once for each line of its input. */
import { createInterface } from 'node:readline'
import { openStore } from 'kontiki'

const store = await openStore({ ...JSON.parse(process.argv[2] ?? ''), timeoutMs: 60_000 })
await store.ready()
console.log('ready')
for await (const line of createInterface(process.stdin)) {
  const { role, voters } = store.server.status()
  if (line === 'status') console.log(`${role} of ${voters.length}`)
  else console.log(String(await store.lock('count', () => store.increment('count'), { ttl: '5s' })))
}
await store.close()
