/**
 * Benchmark of memory: a leader under load with a trimmed log, an entry of a log that is not
 * trimmed, and an idle client with its connection and session.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { bytesCodecs, openClient } from 'kontiki'
import { Group } from './load/group.mjs'

const clients = 500
const mebibyte = 2 ** 20
/** Takes no snapshots, so that the log keeps all entries. */
const neverTrimmed = { logEntriesMax: 1e12, logBytesMin: 1e15, logBytesMax: 1e15 }

export const about =
  "the leader's highest resident memory during `propose` with 1000 in flight (use --seconds 60), " +
  'measured once a second; and, after a garbage collection, the memory of an entry in a log that ' +
  `is not trimmed, and of each of ${clients} idle clients`

export async function run(settings) {
  const { payloadBytes } = settings
  const underLoad = await residentUnderLoad(settings)
  const [entry, client] = [await bytesOfEntry(settings), await bytesOfClient(settings)]
  const row = (what, unit, value) => ({ what: `memory: ${what}`, payloadBytes, unit, value })
  return [
    row('the leader under load, at most', 'MiB', underLoad.mostBytes / mebibyte),
    row('entries by then', 'entries', underLoad.entries),
    row('an entry of the log', 'bytes', entry),
    row('an idle client', 'bytes', client),
  ]
}

async function withLeader({ payloadBytes }, options, action) {
  const group = await Group.start('propose/server.mjs', { payloadBytes, options }, 3)
  return group.stopAfter(async () => action(group, await group.find('leads')))
}

function residentUnderLoad({ warmUpMs, measureMs, ...settings }) {
  return withLeader(settings, {}, async (group, leader) => {
    const load = group.ask(leader, 'run', { inFlight: 1000, warmUpMs, measureMs })
    const resident = async () => (await group.ask(leader, 'memory')).rss
    const samples = []
    do samples.push(await resident())
    while (!(await Promise.race([load, delay(1000)])))
    const mostBytes = Math.max(...samples, await resident())
    return { mostBytes, entries: await group.ask(leader, 'applied') }
  })
}

function bytesOfEntry(settings) {
  return withLeader(settings, { snapshots: neverTrimmed }, async (group, leader) => {
    // The first run allocates everything that is allocated only once.
    await group.ask(leader, 'run', { inFlight: 1000, warmUpMs: 0, measureMs: 1000 })
    const [before, few] = [await heldBy(group, leader), await group.ask(leader, 'applied')]
    await group.ask(leader, 'run', { inFlight: 1000, warmUpMs: 0, measureMs: 3000 })
    const [after, many] = [await heldBy(group, leader), await group.ask(leader, 'applied')]
    return (after - before) / (many - few)
  })
}

function bytesOfClient(settings) {
  return withLeader(settings, {}, async (group, leader) => {
    const servers = [`127.0.0.1:${group.ports[leader]}`]
    const open = []
    try {
      const before = await heldBy(group, leader)
      for (let i = 0; i < clients; i++) {
        const client = openClient({ servers, codecs: bytesCodecs, timeoutMs: 30_000 })
        open.push(client)
        await client.propose(new Uint8Array(1))
      }
      return ((await heldBy(group, leader)) - before) / clients
    } finally {
      await Promise.all(open.map((client) => client.close()))
    }
  })
}

/** Returns the number of reachable bytes, inside and outside the heap. */
async function heldBy(group, number) {
  const { heapUsed, external } = await group.ask(number, 'collected')
  return heapUsed + external
}
