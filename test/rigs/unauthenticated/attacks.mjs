// The attacker of test/rigs/unauthenticated.mjs: a process in another network namespace. It carries
// out one order at a time, and answers with the result.
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { connectStore, openAdmin, openStore } from 'kontiki'
import { tlsFilesIn } from 'kontiki/internal/api/settings/index.js'
import { writeCertificates } from '../../../packages/server/dist/certificates/authority.js'
import { attackerHost, etcdPort, get, hosts, ip, port, put, secret } from './network.mjs'

const servers = Object.values(hosts).map((host) => `${host}:${port}`)
const folder = process.argv[2]
writeCertificates(folder, [{ name: 'b', host: hosts.b }], 1)
/** A certificate with the name of a member, from another authority. It trusts every server. */
const forged = { ...tlsFilesIn(join(folder, 'b')), rules: { options: {}, checksServers: false } }

/** A bit is flipped only in a message of this size. Heartbeats and handshakes are shorter. */
const longBytes = 2500
const replayMs = 2000

/** The settings for TLS with which each request is tried, and for how long. */
let disguises = []
let timeoutMs = 0
/** What each connection has sent to a server. */
const recordings = []
let flippedPort = null

/** Passes connections on to a server, and records them. */
function relay(target) {
  createServer({ noDelay: true }, (from) => {
    const to = connect({ ...target, noDelay: true })
    const chunks = []
    recordings.push({ target, chunks })
    from.on('data', (bytes) => {
      chunks.push(Buffer.from(bytes))
      if (flippedPort === target.port && bytes.length > longBytes) {
        bytes[bytes.length >> 1] ^= 1
        flippedPort = null
      }
      to.write(bytes)
    })
    to.pipe(from)
    from.on('error', () => {}).on('close', () => to.destroy())
    to.on('error', () => from.destroy())
  }).listen(target.port, attackerHost)
}

function replay({ target, chunks }) {
  const socket = connect(target).on('error', () => {})
  socket.resume().write(Buffer.concat(chunks))
  socket.setTimeout(replayMs, () => socket.destroy())
  return new Promise((resolve) => socket.on('close', resolve))
}

/** Resolves with the results of the attempts that were not refused. */
async function inEachDisguise(attempts) {
  const results = await Promise.allSettled(disguises.flatMap(attempts))
  return results.flatMap(({ value }) => value ?? [])
}

function asClient(tls, use) {
  const store = connectStore({ servers, tls, timeoutMs })
  return use(store).finally(() => store.close())
}

async function asOperator(use) {
  await inEachDisguise((tls) => {
    const admin = openAdmin({ servers, tls })
    return use(admin).finally(() => admin.close())
  })
}

const orders = {
  begin(hasTls) {
    disguises = hasTls ? [undefined, 'unverified', forged] : [undefined]
    timeoutMs = hasTls ? 3000 : 30_000
    ip(`address add ${attackerHost}/24 dev attacker`)
    for (const link of ['lo', 'attacker']) ip(`link set ${link} up`)
    relay({ host: hosts.c, port })
    relay({ host: hosts.a, port: etcdPort })
  },
  async read() {
    const values = await inEachDisguise((tls) => [
      asClient(tls, async (store) => (await store.get('secret')).value),
      get(hosts.a, tls, 'secret'),
    ])
    return values.some((value) => value.includes(secret))
  },
  async write() {
    await inEachDisguise((tls) => [
      asClient(tls, (store) => store.put('attacker', 1)),
      put(hosts.a, tls, 'attacker', '1'),
    ])
  },
  async join() {
    const address = `${attackerHost}:${port + 1}`
    const tls = disguises.at(-1)
    const place = { id: 'x', servers: `x=${address}`, storage: 'memory', join: true }
    await openStore({ ...place, tls, insecure: true })
    await asOperator((admin) => admin.addServer('x', address, { votes: false, timeoutMs }))
  },
  depose: () => asOperator((admin) => admin.transferLeadership('b', { timeoutMs })),
  remove: () => asOperator((admin) => admin.removeServer('c', { force: true, timeoutMs })),
  overhear: () => recordings.some(({ chunks }) => Buffer.concat(chunks).includes(secret)),
  replay: () => Promise.all(recordings.map(replay)),
  flipNext(atPort) {
    flippedPort = atPort
  },
  hasFlipped: () => flippedPort === null,
}

process.on('disconnect', () => process.exit())
process.on('message', async ([name, ...args]) =>
  process.send((await orders[name](...args)) ?? null),
)
process.send('started')
