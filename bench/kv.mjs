/** Benchmark of the store through the client library, as used by a separate program. */
import { Group } from './load/group.mjs'
import { warming } from './load/loops.mjs'

export const about =
  'connectStore in a separate process, with a session; three servers on one ' +
  'host, TCP, real disk, synced before each acknowledgement; mixed: nine gets for each put'

/** The number of the client among the four processes. */
const client = 3

export async function run({ levels, payloadBytes, warmUpMs, measureMs, kinds }) {
  const group = await Group.start('kv/process.mjs', { payloadBytes }, client + 1)
  return group.stopAfter(async () => {
    const rows = []
    for (const kind of kinds ?? ['put', 'get', 'mixed']) {
      await group.ask(client, 'run', { kind, ...warming })
      for (const inFlight of levels) {
        const leader = await group.find('leads')
        // Other load on the host hardly affects the CPU time.
        const before = await group.askAll('cpu')
        const result = await group.ask(client, 'run', { kind, inFlight, warmUpMs, measureMs })
        const after = await group.askAll('cpu')
        const unit = kind === 'mixed' ? 'operations/s' : `${kind}s/s`
        rows.push({ what: `kv ${kind}`, inFlight, payloadBytes, unit, ...result })
        const microseconds = (number) => (after[number] - before[number]) / result.ran
        const row = { inFlight, payloadBytes, unit: `us/${kind === 'mixed' ? 'operation' : kind}` }
        const follower = (leader + 1) % client
        rows.push({ what: `kv ${kind}: the client's CPU`, ...row, value: microseconds(client) })
        rows.push({ what: `kv ${kind}: the leader's CPU`, ...row, value: microseconds(leader) })
        rows.push({ what: `kv ${kind}: a follower's CPU`, ...row, value: microseconds(follower) })
      }
    }
    return rows
  })
}
