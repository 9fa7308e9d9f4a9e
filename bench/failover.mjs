/**
 * Benchmark of failover: ends or stops the leader's process repeatedly, and measures the time from
 * the signal until a new write is answered. All three servers have their default settings.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { waitFor } from '@kontiki/testing/internal/process/index.js'
import { connectStore } from 'kontiki'
import { EtcdServers, kontikiOn } from './etcd/etcd-servers.js'
import { Group } from './load/group.mjs'
import { summaryOf } from './load/histogram.mjs'
import { MissingPeer } from './peers/line-process.mjs'

const trials = Number(process.env.KONTIKI_BENCH_TRIALS ?? 100)

/** For the cases that take about a second each. */
const fewerTrials = Math.ceil(trials / 4)

/** A write that was forwarded to a dead leader is lost, so the client sends further ones. */
const repeatMs = 20

/** Writes before each trial, while the restarted server catches up and connects to the others. */
const settlingMs = 1000

export const about =
  'time from a signal to the leader until a write is answered, with default settings: the store ' +
  `with connectStore, ${trials} trials (KONTIKI_BENCH_TRIALS); with SIGSTOP, and kontiki-etcd ` +
  `and etcd with a put over HTTP every ${repeatMs} ms, ${fewerTrials} trials each`

/** One round is enough: the results are percentiles of all trials, not a median of rounds. */
export const roundsMax = 1

export async function run() {
  const rows = []
  const add = (what, timesMs) => {
    const latency = summaryOf(timesMs)
    rows.push({ what: `failover ${what}`, unit: 'ms', value: latency.p50Ms, latency })
  }
  add('store, SIGKILL', await measure(await startStore(), 'SIGKILL', trials))
  add('store, SIGSTOP', await measure(await startStore(), 'SIGSTOP', fewerTrials))
  try {
    for (const [name, command] of Object.entries({ 'kontiki-etcd': kontikiOn(), etcd: ['etcd'] })) {
      add(`${name}, SIGKILL`, await measure(await startEtcd(name, command), 'SIGKILL', fewerTrials))
    }
  } catch (error) {
    if (!(error instanceof MissingPeer)) throw error
    process.stdout.write(`etcd is left out: ${error.message}\n`)
  }
  return rows
}

/** Returns the time of each trial. After a trial, the former leader is killed and started again. */
async function measure(cluster, signal, count) {
  const timesMs = []
  try {
    while (timesMs.length < count) {
      const leader = await cluster.findLeader()
      const steadyAt = performance.now() + settlingMs
      while (performance.now() < steadyAt) await cluster.write(leader)
      // On a busy machine another server may have become leader in the meantime.
      if ((await cluster.findLeader()) !== leader) continue
      const began = performance.now()
      cluster.servers[leader].signal(signal)
      await cluster.write(leader)
      timesMs.push(performance.now() - began)
      await cluster.servers[leader].kill()
      await cluster.restart(leader)
    }
  } finally {
    await cluster.stop()
  }
  return timesMs
}

async function startStore() {
  const group = await Group.start('etcd/failover-member.js', {})
  const servers = Object.fromEntries(group.ports.map((port, at) => [`s${at}`, `127.0.0.1:${port}`]))
  const store = connectStore({ servers, timeoutMs: 30_000 })
  return {
    servers: group.members,
    findLeader: () => group.find('leads'),
    write: () => store.put('key', 'value'),
    restart: (number) => group.restart(number),
    stop: async () => {
      await store.close()
      await group.stop()
    },
  }
}

async function startEtcd(name, command) {
  const cluster = await EtcdServers.start(command)
  const { endpoints, servers } = cluster
  const look = async () => {
    const all = await Promise.all(endpoints.map((url) => post(`${url}/v3/maintenance/status`, {})))
    const number = all.findIndex(({ header, leader }) => header.member_id === leader)
    return number >= 0 && all.every(({ leader }) => leader === all[number].leader) && number
  }
  return {
    servers,
    restart: (number) => cluster.restart(number),
    stop: () => cluster.stop(),
    findLeader: () => waitFor(`all servers of ${name} know their leader`, look),
    write: (leader) => putUntilAnswered(endpoints.toSpliced(leader, 1)),
  }
}

/** Sends puts to these servers in turn, without waiting for earlier ones, until one succeeds. */
async function putUntilAnswered(endpoints) {
  const answered = new AbortController()
  const { signal } = answered
  const deadline = performance.now() + 30_000
  for (let turn = 0; !signal.aborted; turn++) {
    if (performance.now() > deadline) throw new Error('no put was answered within 30 s')
    const url = `${endpoints[turn % endpoints.length]}/v3/kv/put`
    post(url, { key: btoa('key'), value: btoa('value') }).then(
      () => answered.abort(),
      () => {},
    )
    await sleep(repeatMs, null, { signal }).catch(() => {})
  }
}

async function post(url, request) {
  const response = await fetch(url, { method: 'POST', body: JSON.stringify(request) })
  const text = await response.text()
  if (!response.ok) throw new Error(`${url}: ${text}`)
  return JSON.parse(text)
}
