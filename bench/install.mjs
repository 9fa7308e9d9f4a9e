/**
 * Benchmark of adding a server to a cluster with a large state. Two `kontiki serve` processes have
 * the state. The third is added and receives a snapshot while clients write.
 */
import { readFileSync } from 'node:fs'
import { StoreProcesses } from '@kontiki/testing/internal/process'
import { bytesCodec, connectStore, openAdmin } from 'kontiki'
import { makeDirectory } from './load/group.mjs'
import { summaryOf } from './load/histogram.mjs'

const stateMiB = Number(process.env.KONTIKI_BENCH_STATE_MIB ?? 200)
const valueBytes = 16 * 1024
const loaders = 16
const writers = 8

export const about =
  `an empty server joins a cluster with a state of ${stateMiB} MiB (KONTIKI_BENCH_STATE_MIB), in ` +
  `values of 16 KiB, while ${writers} clients write 256 bytes at a time: the time until it has ` +
  'joined, and the latency of the writes before and meanwhile'

export async function run() {
  const cluster = await StoreProcesses.onFreePorts(['a', 'b', 'c'], makeDirectory('install'))
  const onLine = process.env.KONTIKI_BENCH_LOG === undefined ? () => {} : console.error
  const options = { members: ['a', 'b'], onLine }
  const servers = cluster.list(options.members)
  const admin = openAdmin({ servers })
  const store = connectStore({ servers, timeoutMs: 60_000, values: bytesCodec })
  try {
    await cluster.startAll(options)
    await load(store)
    const before = await writesFor(store, (isOver) => setTimeout(isOver, 5000))
    await cluster.start('c', options)
    const began = performance.now()
    const during = await writesFor(store, async (isOver) => {
      await admin.addServer('c', cluster.addresses.c, {
        timeoutMs: 300_000,
        stallTimeoutMs: 120_000,
      })
      isOver()
    })
    const installMs = performance.now() - began
    return rowsOf({ before, during, installMs, processes: cluster.running })
  } finally {
    await Promise.all([store.close(), admin.close()])
    await cluster.remove()
  }
}

async function load(store) {
  const count = Math.ceil((stateMiB * 1024 * 1024) / valueBytes)
  const value = new Uint8Array(valueBytes).fill(120)
  let next = 0
  const work = async () => {
    while (next < count) await store.put(`key${next++}`, value)
  }
  await Promise.all(Array.from({ length: loaders }, work))
}

/** Writes until `until` calls its callback. Resolves to the latency of each write. */
async function writesFor(store, until) {
  const latencies = []
  let isOver = false
  const over = until(() => {
    isOver = true
  })
  const value = new Uint8Array(256).fill(121)
  const work = async (_, number) => {
    while (!isOver) {
      const began = performance.now()
      await store.put(`written${number}`, value)
      latencies.push(performance.now() - began)
    }
  }
  await Promise.all(Array.from({ length: writers }, work))
  await over
  return latencies
}

function rowsOf({ before, during, installMs, processes }) {
  const rows = [{ what: `install ${stateMiB} MiB`, unit: 'ms', value: installMs }]
  for (const [when, latencies] of Object.entries({ before, meanwhile: during })) {
    const latency = summaryOf(latencies)
    const longest = latencies.reduce((most, one) => Math.max(most, one), 0)
    rows.push({ what: `install: a write ${when}`, unit: 'ms', value: latency.p50Ms, latency })
    rows.push({ what: `install: the longest write ${when}`, unit: 'ms', value: longest })
  }
  for (const [id, { child }] of processes) {
    const value = peakMiB(child.pid)
    if (value !== null) rows.push({ what: `install: peak memory of ${id}`, unit: 'MiB', value })
  }
  return rows
}

/** Returns the peak memory of the process, or null if the system does not provide it. */
function peakMiB(pid) {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8')
    const kilobytes = /VmHWM:\s+(\d+) kB/.exec(status)?.[1]
    return kilobytes === undefined ? null : Number(kilobytes) / 1024
  } catch {
    return null
  }
}
