// Attacks three `kontiki serve` from a second network namespace, while a client writes. The
// attacker has every address but no key, and the traffic of one client and one server passes
// through it. With TLS, each attack must fail, with no new term, and no write may fail or wait for
// a second. Without TLS, each must succeed, which shows that the attacks are real. Otherwise the
// exit status is 1.
//
//   npm run tool -- unauthenticated
//
// It needs Linux with user namespaces, `unshare` and `ip`, but not root. The network of the machine
// is not changed.
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { StoreProcesses, waitFor } from '@kontiki/testing/internal/process/index.js'
import { connectStore, openAdmin } from 'kontiki'
import { writeCertificates } from '../../packages/server/dist/certificates/authority.js'
import { helpIfAsked } from '../../scripts/help.mjs'
import {
  attackerHost,
  etcdPort,
  get,
  hosts,
  ip,
  port,
  put,
  secret,
} from './unauthenticated/network.mjs'

helpIfAsked(import.meta.url)

const pathOf = (name) => fileURLToPath(new URL(name, import.meta.url))
const patiently = { timeoutMs: 60_000 }
/** The latency without an attack is measured for this time. */
const quietMs = 5000
const writeEveryMs = 10
const writeMsMax = 1000

/** The others reach c through the attacker, as through a router that it controls. */
const servers = { a: `${hosts.a}:${port}`, b: `${hosts.b}:${port}`, c: `${attackerHost}:${port}` }

/** Long enough that the middle of its message is a part of it. */
const longValue = 'U'.repeat(3000)

/** Each attack resolves with whether it has succeeded. Those that do damage come last. */
const attacks = {
  read: ({ attacker }) => attacker('read'),
  'overhear the servers': ({ attacker }) => attacker('overhear'),
  write: async ({ attacker, tls }) => {
    await attacker('write')
    return (await get(hosts.a, tls, 'attacker')) !== undefined
  },
  'replay recorded traffic': async ({ attacker, tls }) => {
    await put(attackerHost, tls, 'door', 'open')
    await put(hosts.a, tls, 'door', 'closed')
    await attacker('replay')
    return (await get(hosts.a, tls, 'door')) === 'open'
  },
  'flip a bit of a client': async ({ attacker, tls }) => {
    await attacker('flipNext', etcdPort)
    await put(attackerHost, tls, 'first', longValue).catch(() => {})
    await waitFor('the flipped bit', () => attacker('hasFlipped'))
    return ![undefined, longValue].includes(await get(hosts.a, tls, 'first'))
  },
  join: async ({ attacker, admin }) => {
    await attacker('join')
    return (await admin.members(patiently)).members.some(({ id }) => id === 'x')
  },
  'depose the leader': async ({ attacker, admin }) => {
    await attacker('depose')
    return (await admin.members(patiently)).leaderId !== 'a'
  },
  'flip a bit between servers': async ({ attacker, tls }) => {
    await attacker('flipNext', port)
    await put(hosts.a, tls, 'second', longValue)
    await waitFor('the flipped bit', () => attacker('hasFlipped'))
    const local = { serializable: true }
    return (await waitFor('the value', () => get(hosts.c, tls, 'second', local))) !== longValue
  },
  'remove a member': async ({ attacker, admin }) => {
    await attacker('remove')
    return !(await admin.members(patiently)).members.some(({ id }) => id === 'c')
  },
}

/** Starts the attacker in a namespace of its own, with a cable to this one. */
async function startAttacker(folder) {
  const command = ['--net', process.execPath, pathOf('unauthenticated/attacks.mjs'), folder]
  const child = spawn('unshare', command, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] })
  child.on('exit', () => child.killed || process.exit(1))
  await once(child, 'message')
  ip(`link add servers type veth peer name attacker netns ${child.pid}`)
  for (const host of Object.values(hosts)) ip(`address add ${host}/24 dev servers`)
  ip('link set servers up')
  const attacker = async (...order) => {
    child.send(order)
    return (await once(child, 'message'))[0]
  }
  const stop = () => {
    ip('link delete servers')
    child.kill()
  }
  return { attacker, stop }
}

function startServer(cluster, id, hasTls) {
  const flags = [
    ...['--listen', `${hosts[id]}:${port}`, '--etcd-listen', `${hosts[id]}:${etcdPort}`],
    ...['--election-timeout', '1s', ...(hasTls ? ['--tls', id] : ['--insecure'])],
  ]
  return cluster.start(id, { flags })
}

/** Writes until the work is done, and prints the latency. Resolves with whether all went well. */
async function writeDuring(title, store, work) {
  const times = []
  let failed = 0
  let isDone = false
  const write = async () => {
    while (!isDone) {
      const began = performance.now()
      await store.put('count', times.length).catch(() => failed++)
      times.push(performance.now() - began)
      await sleep(writeEveryMs)
    }
  }
  const done = work.finally(() => {
    isDone = true
  })
  await Promise.all([write(), done])
  times.sort((one, other) => one - other)
  const at = (share) => `${times[Math.ceil(share * times.length) - 1].toFixed(1)} ms`
  const latency = `median ${at(0.5)}, 99% ${at(0.99)}, longest ${at(1)}`
  report(title, `${times.length} writes, ${failed} failed, ${latency}`)
  return failed === 0 && times.at(-1) < writeMsMax
}

function report(title, text) {
  console.log(`  ${title.padEnd(28)}${text}`)
}

/** Resolves with whether all results are the expected ones. */
async function attack(cluster) {
  const { admin, store, tls } = cluster
  await store.put('secret', secret)
  await waitFor('a as the leader', () => admin.transferLeadership('a', patiently))
  await writeDuring('before the attacks', store, sleep(quietMs))
  const before = await admin.transferLeadership('a', patiently)
  const successes = []
  const runAll = async () => {
    for (const [name, run] of Object.entries(attacks)) {
      successes.push(await run(cluster))
      report(name, successes.at(-1) ? 'SUCCEEDED' : 'refused')
    }
  }
  const isUndisturbed = await writeDuring('during the attacks', store, runAll())
  const { term } = await admin.members(patiently)
  report('term', `${before.term} before, ${term} after`)
  if (tls === undefined) return !successes.includes(false)
  return !successes.includes(true) && isUndisturbed && term === before.term
}

async function runCluster(hasTls) {
  console.log(hasTls ? 'With TLS:' : 'Without TLS, as a control:')
  const cluster = new StoreProcesses(servers)
  const { folder } = cluster
  const holders = Object.entries(hosts).map(([name, host]) => ({ name, host }))
  writeCertificates(folder, [...holders, { name: 'owner' }], 1)
  const tls = hasTls ? join(folder, 'owner') : undefined
  const { attacker, stop } = await startAttacker(join(folder, 'forged'))
  await attacker('begin', hasTls)
  const admin = openAdmin({ servers, tls })
  const store = connectStore({ servers, tls, ...patiently })
  try {
    await Promise.all(Object.keys(hosts).map((id) => startServer(cluster, id, hasTls)))
    return await attack({ attacker, admin, store, tls })
  } finally {
    await Promise.all([admin.close(), store.close()])
    await cluster.remove()
    stop()
  }
}

/** Runs this script again in a new namespace. Returns its exit status. */
function enterNamespace() {
  const flags = ['--user', '--map-root-user', '--net']
  try {
    execFileSync('unshare', [...flags, 'ip', 'link', 'add', 'type', 'veth'], { stdio: 'ignore' })
  } catch {
    console.error('this script needs Linux with user namespaces, and the programs unshare and ip')
    return 1
  }
  const command = [process.execPath, pathOf('unauthenticated.mjs'), '--in-namespace']
  return spawnSync('unshare', [...flags, ...command], { stdio: 'inherit' }).status ?? 1
}

if (!process.argv.includes('--in-namespace')) process.exit(enterNamespace())
ip('link set lo up')
const isAsExpected = [await runCluster(true), await runCluster(false)].every(Boolean)
console.log(isAsExpected ? 'passed' : 'FAILED')
process.exit(isAsExpected ? 0 : 1)
