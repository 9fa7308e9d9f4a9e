/** A deploy among servers whose round trip takes more than a second, in simulated time. */
import { expect, test } from 'vitest'
import { defineMachine } from '../../src/index.ts'
import { Cluster } from './simulated.ts'

test('a new version is activated if the configured timeouts exceed the round trip', async () => {
  const cluster = await Cluster.start(3, {}, 0)
  cluster.connections.options = { ...cluster.connections.options, delayMs: () => 600 }
  const raft = { electionTimeoutMinMs: 3000, electionTimeoutMaxMs: 6000, heartbeatIntervalMs: 300 }
  const client = { connectTimeoutMs: 5000 }
  for (const version of [1, 2]) {
    const machine = defineMachine({ version, state: () => ({}), commands: { add: () => 0 } })
    for (const id of Object.keys(cluster.addresses)) {
      cluster.kill(id)
      await cluster.open(id, { raft, client, stateMachine: machine.create() as never })
    }
    const leader = await cluster.leader()
    const activeVersion = () => leader.status().features?.active?.version
    await cluster.waitFor(`version ${version}`, () => activeVersion() === version)
    expect(leader.status().role).toBe('leader')
  }
})
