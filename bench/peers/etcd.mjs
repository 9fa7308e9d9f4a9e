import { readFileSync, rmSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { freePorts, Program, waitFor } from '@kontiki/testing/internal/process'
import { makeDirectory } from '../load/group.mjs'
import { summaryOf } from '../load/histogram.mjs'
import { buildDriver, LineProcess, MissingPeer } from './line-process.mjs'

const packages = 'etcd-server golang-go golang-etcd-server-dev'

export const about =
  "Kontiki and etcd with etcd's client for Go, from one process directly to the leader; one and " +
  'three servers on one host, real disk, synced before each acknowledgement; mixed: nine gets for ' +
  'each put; the CPU time is that of all servers together'

/**
 * Counted, not timed, because a busy machine needs longer. Much code runs only once for a batch of
 * operations, so it needs many single ones until it is compiled.
 */
const warmUps = [
  { inFlight: 256, operations: 50_000 },
  { inFlight: 1, operations: 6000 },
]

const profiles = process.env.KONTIKI_BENCH_PROFILES
export const kontiki = [
  process.execPath,
  ...(profiles === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profiles}`]),
  fileURLToPath(new URL('../../bin/etcd.js', import.meta.url)),
]

export async function run({ kinds = ['put', 'get', 'mixed'], sizes = [3, 1], ...settings }) {
  const driver = buildDriver('etcd', { source: 'go.etcd.io/etcd/clientv3', packages })
  const rows = []
  for (const size of sizes) {
    const systems = []
    try {
      systems.push(await startCluster('etcd', ['etcd'], size, driver))
      systems.push(await startCluster('kontiki', kontiki, size, driver))
      for (const kind of kinds) {
        await warmUp(systems[1], kind, settings.payloadBytes)
        for (const inFlight of settings.levels) {
          for (const system of systems) {
            rows.push(...(await measure(system, { ...settings, size, kind, inFlight })))
          }
        }
      }
    } finally {
      for (const { client, stop } of systems) {
        await client.kill()
        await stop()
      }
    }
  }
  return rows
}

/** Node compiles the code while it runs. That of etcd is compiled in advance. */
async function warmUp({ name, client }, kind, payloadBytes) {
  await findLeader(name, client)
  for (const { inFlight, operations } of warmUps) {
    const load = { inFlight, payloadBytes, warmUpMs: 0, measureMs: 1000 }
    for (let ran = 0; ran < operations; ) ran += (await client.ask(kind, load)).ran
  }
}

async function measure(
  { name, client, cpu },
  { size, kind, inFlight, payloadBytes, warmUpMs, measureMs },
) {
  await findLeader(name, client)
  const [before, clientBefore] = [cpu(), cpuOf(client.child.pid)]
  const load = { inFlight, payloadBytes, warmUpMs, measureMs }
  const { latenciesMs, ran, failed } = await client.ask(kind, load)
  const value = (cpu() - before) / ran
  const ofClient = (cpuOf(client.child.pid) - clientBefore) / ran
  const what = `${name} ${kind}${size === 1 ? ', one server' : ''}`
  const perSecond = latenciesMs.length / (measureMs / 1000)
  const unit = kind === 'mixed' ? 'operation' : kind
  const row = { inFlight, payloadBytes }
  return [
    { what, ...row, unit: `${unit}s/s`, perSecond, failed, latency: summaryOf(latenciesMs) },
    { what: `${what}: CPU`, ...row, unit: `us/${unit}`, value },
    { what: `${what}: the client's CPU`, ...row, unit: `us/${unit}`, value: ofClient },
  ]
}

/** Connects the client to the leader, which is the fastest way for both systems. */
function findLeader(name, client) {
  return waitFor(`${name} has a leader`, () => client.ask('leader'))
}

async function startCluster(name, command, size, driver) {
  const { endpoints, servers, stop } = await startServers(name, command, size)
  return {
    name,
    client: new LineProcess(driver, [endpoints.join()]),
    cpu: () => servers.reduce((sum, { child }) => sum + cpuOf(child.pid), 0),
    stop,
  }
}

/** Starts servers with the flags of etcd. */
export async function startServers(name, command, size) {
  const directory = makeDirectory(name)
  const ports = await freePorts(2 * size)
  const urls = ports.map((port) => `http://127.0.0.1:${port}`)
  const peers = urls.slice(size)
  const endpoints = urls.slice(0, size)
  const cluster = peers.map((url, number) => `e${number}=${url}`).join()
  const start = (endpoint, number) => {
    const flags = {
      name: `e${number}`,
      'data-dir': `${directory}/e${number}`,
      'listen-peer-urls': peers[number],
      'initial-advertise-peer-urls': peers[number],
      'listen-client-urls': endpoint,
      'advertise-client-urls': endpoint,
      'initial-cluster': cluster,
      'log-level': 'fatal',
      logger: 'zap',
    }
    const given = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`)
    const server = new Program([...command, ...given])
    if (server.child.pid !== undefined) return server
    const install = `apt-get install -y --no-install-recommends ${packages}`
    throw new MissingPeer(`there is no etcd; install it with: ${install}`)
  }
  const servers = endpoints.map(start)
  return {
    endpoints,
    servers,
    restart: async (number) => {
      await servers[number].ended
      servers[number] = start(endpoints[number], number)
    },
    stop: async () => {
      await Promise.all(servers.map(stop))
      rmSync(directory, { recursive: true, force: true })
    },
  }
}

/** Returns the CPU time of a process in microseconds. Linux counts it in hundredths of a second. */
function cpuOf(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1].split(' ')
  return (Number(fields[11]) + Number(fields[12])) * 10_000
}

/** Stops a server. With a profile, it ends by itself, and writes the profile. */
function stop(server) {
  server.signal(profiles === undefined ? 'SIGKILL' : 'SIGTERM')
  return server.ended
}
