// Starts three instances of shop.mjs, uses them over HTTP, and kills one in the middle of a job.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const ids = ['a', 'b', 'c']
const ports = (process.env.PORTS ?? '7151,7152,7153,7154,7155,7156').split(',')
const servers = ids.map((id, at) => `${id}=127.0.0.1:${ports[at]}`).join(',')
const httpPortOf = (id) => ports[ids.length + ids.indexOf(id)]
const folder = mkdtempSync(join(tmpdir(), 'shop-'))
const instances = new Map()

function start(id) {
  const settings = { ID: id, PORT: httpPortOf(id), SERVERS: servers, DATA_DIR: join(folder, id) }
  const env = { ...process.env, ...settings }
  const child = fork(new URL('shop.mjs', import.meta.url), { env, silent: true })
  child.stderr.pipe(process.stderr)
  const working = once(child.stdout, 'data').then(() => id)
  instances.set(id, { child, working, ended: once(child, 'exit') })
}

function stop(id, signal) {
  instances.get(id).child.kill(signal)
  return instances.get(id).ended
}

async function put(id, path, body) {
  const response = await fetch(`http://127.0.0.1:${httpPortOf(id)}${path}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  })
  return `${response.status} ${await response.text()}`
}

/** Reads a path until the instance is up and its answer is the expected one. */
async function waitFor(id, path, isExpected) {
  for (const deadline = Date.now() + 90_000; Date.now() < deadline; await sleep(100)) {
    const response = await fetch(`http://127.0.0.1:${httpPortOf(id)}${path}`).catch(() => null)
    const body = await response?.json()
    if (response?.ok && isExpected(body)) return JSON.stringify(body)
  }
  throw new Error(`${path} of instance ${id} did not get the expected value`)
}

try {
  for (const id of ids) start(id)
  await waitFor('a', '/instances', ({ length }) => length === 3)
  console.log('three instances are registered')

  await put('a', '/config', { price: 7, ordersPerHour: 2 })
  for (const id of ids) await waitFor(id, '/config', ({ price }) => price === 7)
  console.log('all have the new configuration')

  const order = { user: 'ada', count: 3 }
  console.log('order 1:', await put('b', '/orders/1', order))
  const worker = await Promise.race([...instances.values()].map(({ working }) => working))
  await stop(worker, 'SIGKILL')
  console.log('the instance that works on it is killed')

  const [one, other] = ids.filter((id) => id !== worker)
  console.log('order 1 again:', await put(one, '/orders/1', order))
  console.log('order 2:', await put(other, '/orders/2', order))
  console.log('invoice 1:', await waitFor(one, '/invoices/1', Boolean))
  await waitFor(one, '/instances', ({ length }) => length === 2)
  console.log('two instances are registered')

  start(worker)
  await waitFor(worker, '/instances', ({ length }) => length === 3)
  console.log('after its restart, the third has', await waitFor(worker, '/config', Boolean))
} finally {
  await Promise.all(ids.map((id) => stop(id, 'SIGTERM')))
  rmSync(folder, { recursive: true })
}
