/** A simulated leader answers reads while the disks of both followers hang. */
import { clientQueryRequest, clientRequest } from 'kontiki/internal/consensus/wire/index.js'
import { expect, test } from 'vitest'
import { drawOptions } from '../../src/sim/swarm.ts'
import { World } from '../../src/sim/world/world.ts'

const wishes = { servers: 3, foreign: 0, safetyMs: 30_000, faults: [] }

test('a read is answered although no follower can save the offered entry', () => {
  const world = new World(
    1,
    (random) => {
      const drawn = drawOptions(random, { ...wishes, workload: 'sessions' })
      return {
        ...drawn,
        turnMs: 0,
        raft: { ...drawn.raft, preVote: true, tolerateSlowDisks: true },
      }
    },
    null,
  )
  for (const server of world.servers) server.start()
  world.run(10_000)
  const { leader } = world
  const origin = world.servers.find((server) => server !== leader)
  if (!leader?.life || origin === undefined) expect.fail('no leader was elected')
  const { replica, state } = leader.life
  for (const server of world.servers) server.disk.isHung = server !== leader
  replica.handleClient(clientRequest(1, 0, 0, 0, Uint8Array.of(1), origin.id, 1), () => {})
  const { electionTimeoutMaxMs } = state.options
  world.run(world.now + electionTimeoutMaxMs)
  expect(state.role).toMatchObject({ offeredIndex: state.commitIndex + 1 })
  let isAnswered = false
  replica.handleClient(clientQueryRequest(1, 'linearizable', new Uint8Array(0)), () => {
    isAnswered = true
  })
  world.run(world.now + 15 * electionTimeoutMaxMs)
  expect(world.failure).toBeNull()
  expect([isAnswered, state.role.kind]).toEqual([true, 'leader'])
})
