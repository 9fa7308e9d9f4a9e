/** Benchmark of a real store with many keys, many watchers and many leases. */
import { Group } from './load/group.mjs'

const keys = Number(process.env.KONTIKI_BENCH_KEYS ?? 1_000_000)
const watchers = 1000
const leases = 10_000

export const about =
  `one server with ${keys} keys; three servers with ${watchers} watchers of one key, and with ` +
  `${leases} leases of 10 s; connectStore in a separate process, TCP, real disk`

export async function run({ payloadBytes, measureMs }) {
  const results = [
    ...(await withServers(1, payloadBytes, measureKeys)),
    ...(await withServers(3, payloadBytes, async (group, client) => [
      ...(await group.ask(client, 'watch', { watchers, measureMs })),
      ...(await group.ask(client, 'lease', { leases })),
    ])),
  ]
  return results.map(([what, unit, value]) => ({
    what: `counts: ${what}`,
    payloadBytes,
    unit,
    value,
  }))
}

/** The client has the number after those of the servers. */
async function withServers(count, payloadBytes, measure) {
  const group = await Group.start('counts/process.mjs', { payloadBytes }, count + 1)
  return group.stopAfter(() => measure(group, count))
}

async function measureKeys(group, client) {
  await group.ask(client, 'fill', { keys })
  const filled = await group.ask(0, 'memory')
  await group.members[0].kill()
  const began = performance.now()
  await group.restart(0)
  const restartMs = performance.now() - began
  const restarted = await group.ask(0, 'memory')
  if (restarted.keys !== keys) throw new Error(`${restarted.keys} of ${keys} keys are left`)
  return [
    ['resident memory with all keys', 'MB', filled.bytes / 1e6],
    ['restart after SIGKILL, until it answers', 's', restartMs / 1000],
    ['resident memory after the restart', 'MB', restarted.bytes / 1e6],
    ...(await group.ask(0, 'snapshot')),
  ]
}
