/** Benchmark of proposals from the leader's own process, as in a program that embeds a server. */
import { Group } from './load/group.mjs'
import { warming } from './load/loops.mjs'

const servers = 3

export const about =
  'openServer().propose() inside the leader: three processes on one host, TCP, real disk, synced ' +
  'before each acknowledgement, exactly-once session'

export async function run({ levels, payloadBytes, warmUpMs, measureMs }) {
  const group = await Group.start('propose/server.mjs', { payloadBytes }, servers)
  return group.stopAfter(async () => {
    const leader = await group.find('leads')
    const rows = []
    await group.ask(leader, 'run', warming)
    for (const inFlight of levels) {
      // Other load on the host hardly affects the CPU time.
      const before = await group.askAll('cpu')
      const result = await group.ask(leader, 'run', { inFlight, warmUpMs, measureMs })
      const after = await group.askAll('cpu')
      rows.push({ what: 'propose', servers, inFlight, payloadBytes, unit: 'commands/s', ...result })
      const added = (number, what) => after[number][what] - before[number][what]
      const microseconds = (number) => added(number, 'cpu') / added(number, 'applied')
      const follower = (leader + 1) % servers
      const row = { servers, inFlight, payloadBytes, unit: 'us/command' }
      rows.push({ what: "propose: the leader's CPU", ...row, value: microseconds(leader) })
      rows.push({ what: "propose: a follower's CPU", ...row, value: microseconds(follower) })
    }
    return rows
  })
}
