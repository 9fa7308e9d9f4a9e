// An instance that writes all the time, and holds a lock whenever it can. Its arguments are a label
// and the settings. It prints what was acknowledged, when it held the lock, and its status. For a
// line on standard input, it prints all keys.
import { setTimeout as sleep } from 'node:timers/promises'
import { openStore } from 'kontiki'

const [label, settings] = process.argv.slice(2)
const print = (line) => process.stdout.write(`${line}\n`)
const log = (line) => process.stderr.write(`${line}\n`)

const stopping = new AbortController()
const { signal } = stopping
process.on('SIGTERM', () => stopping.abort())
process.stdin.on('end', () => process.exit(1))

const store = await openStore(JSON.parse(settings))
const { server } = store
server.on('decision', ({ text }) => log(text))
server.on('warning', ({ code, text }) => log(`${code} ${text}`))
signal.addEventListener('abort', () => store.close().then(() => process.exit()))
print('open')

process.stdin.on('data', async () => {
  const keys = []
  for await (const { key } of store.entries({ prefix: 'keys/' })) keys.push(key)
  print(`keys ${keys.join(' ')}`)
})

async function repeat(pauseMs, action) {
  for (let count = 0; !signal.aborted; count++) {
    await action(count).catch(() => {})
    await sleep(pauseMs)
  }
}

async function hold({ fencingToken, isHeld }) {
  for (;;) {
    // All processes read the same monotonic clock.
    const now = process.hrtime.bigint() / 1000n
    if (!isHeld() || signal.aborted) return
    print(`held ${now} ${fencingToken} ${label}`)
    await sleep(100)
  }
}

let lastStatus = ''
void repeat(200, async () => {
  const { id, role, voters, learners, addresses } = server.status()
  const status = JSON.stringify({ id, role, voters, learners, addresses })
  if (status !== lastStatus) print(`status ${status}`)
  lastStatus = status
})
void repeat(200, async (count) => {
  await store.put(`keys/${label}/${count}`, count)
  print(`written keys/${label}/${count}`)
})
void repeat(200, () => store.lock('job', hold, { ttl: '5s', signal }))
store.ready().then(
  () => print('ready'),
  () => {},
)
