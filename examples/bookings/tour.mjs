// Starts three instances of service.mjs, books seats over HTTP, and kills one instance.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const ports = (process.env.PORTS ?? '7161,7162,7163').split(',')
const SERVERS = ['a', 'b', 'c'].map((id, at) => `${id}=127.0.0.1:${ports[at]}`).join(',')
const folder = mkdtempSync(join(tmpdir(), 'bookings-'))
const stops = []

/** Starts an instance on a free port, and returns functions that use it. */
async function start(ID) {
  const env = { ...process.env, ID, SERVERS, PORT: '0', DATA_DIR: join(folder, ID) }
  const child = fork(new URL('service.mjs', import.meta.url), { env, silent: true })
  child.stderr.pipe(process.stderr)
  const ended = once(child, 'exit')
  const stop = (signal) => child.kill(signal) && ended
  stops.push(stop)
  const [url] = await once(child.stdout, 'data')
  const request = async (path, options) => {
    const response = await fetch(`${String(url).trim()}${path}`, options)
    return `${response.status} ${await response.text()}`
  }
  const headers = { 'content-type': 'application/json' }
  const book = (seat, name) =>
    request(`/seats/${seat}`, { method: 'PUT', headers, body: JSON.stringify({ name }) })
  return { book, list: () => request('/seats'), stop }
}

try {
  const [a, b, c] = await Promise.all(['a', 'b', 'c'].map(start))
  console.log('Ada at a:', await a.book('12A', 'Ada'))
  await a.stop('SIGKILL')
  console.log('a is killed')
  console.log('Bob at b:', await b.book('12A', 'Bob'))
  console.log('Bob at c:', await c.book('12B', 'Bob'))
  console.log('a after its restart:', await (await start('a')).list())
} finally {
  await Promise.all(stops.map((stop) => stop('SIGTERM')))
  rmSync(folder, { recursive: true })
}
