/** A simulated uplink shares its bandwidth between connections, as TCP does. */
import { expect, test } from 'vitest'
import { Uplink } from '../../src/sim/network/uplink.ts'
import { Simulation } from '../../src/sim/time/simulation.ts'

test('small frames get half of the bandwidth beside a large frame, and keep their order', () => {
  const world = new Simulation()
  const uplink = new Uplink(world, { bytesPerMs: 100, hasSharedQueues: false })
  const [large, small, path] = [{}, {}, {}]
  const departures: { name: number | string; at: number }[] = []
  const send = (connection: object, name: number | string, bytesLeft: number) => {
    const left = () => departures.push({ name, at: world.now })
    uplink.send(connection, path, { bytesLeft, advanced: () => true, left })
  }
  const numbers = Array.from({ length: 100 }, (_, number) => number)
  send(large, 'large', 30_000)
  for (const number of numbers) send(small, number, 45)
  world.runUntil(1000, () => false)

  expect(departures.map(({ name }) => name)).toEqual([...numbers, 'large'])
  expect(departures.at(-2)?.at).toBe((2 * 4500) / 100)
  expect(departures.at(-1)?.at).toBe((30_000 + 4500) / 100)
})
