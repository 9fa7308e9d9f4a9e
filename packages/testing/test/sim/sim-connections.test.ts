/** Simulated connections follow the rules of the port, and fail like those of TCP. */

import { Random } from 'kontiki/internal/base/random.js'
import type { Connection, Listener } from 'kontiki/internal/consensus/ports/index.js'
import { describe, expect, test } from 'vitest'
import {
  type ConnectionOptions,
  SimConnections,
  type SimProcess,
} from '../../src/sim/network/connections.ts'
import { Simulation } from '../../src/sim/time/simulation.ts'

class TestProcess implements SimProcess {
  readonly host: string
  readonly #world: Simulation
  isGone = false

  constructor(world: Simulation, host: string) {
    this.host = host
    this.#world = world
  }

  at(time: number, callback: () => void): void {
    this.#world.at(time, () => {
      if (!this.isGone) callback()
    })
  }
}

/** A client and a server, and what each of them receives. */
class Pair {
  readonly world: Simulation
  readonly connections: SimConnections
  readonly client: TestProcess
  server: TestProcess
  readonly heard: string[] = []
  readonly asked: string[] = []
  readonly taken: Connection[] = []

  constructor(options: Partial<ConnectionOptions> = {}, seed = 1) {
    this.world = new Simulation()
    const random = new Random(seed)
    const delayMs = (): number => random.between(1, 20)
    this.connections = new SimConnections(
      { delayMs, breakChance: 0, halfOpenChance: 0, bufferBytesMax: 1000, ...options },
      random,
      this.world,
    )
    this.client = new TestProcess(this.world, 'client')
    this.server = this.restart()
  }

  restart(): TestProcess {
    this.server = new TestProcess(this.world, 'server')
    const listener: Listener = (connection) => {
      this.taken.push(connection)
      return {
        frame: (bytes) => {
          this.asked.push(`${bytes[0]}`)
          connection.send(bytes)
        },
        closed: (error) => this.asked.push(error === null ? 'closed' : error.message),
      }
    }
    this.connections.listen('server:1', this.server, listener)
    return this.server
  }

  connect(): Connection {
    return this.connections.dialer(this.client).connect('server:1', {
      opened: () => this.heard.push('opened'),
      frame: (bytes) => this.heard.push(`${bytes[0]}`),
      closed: (error) => this.heard.push(error === null ? 'closed' : error.message),
    })
  }

  end(how: 'kill' | 'power'): void {
    this.server.isGone = true
    this.connections.ended(this.server, how)
  }

  run(): this {
    this.world.runUntil(this.world.now + 1000)
    return this
  }
}

function frames(connection: Connection, ...numbers: readonly number[]): void {
  for (const number of numbers) connection.send(Uint8Array.of(number))
}

const reset = 'the connection was reset'

describe('without faults', () => {
  test('frames arrive in order, also those sent early, and a close after them', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const pair = new Pair({}, seed)
      const connection = pair.connect()
      frames(connection, 1, 2, 3)
      pair.world.runUntil(pair.world.now + 30)
      frames(connection, 4, 5)
      pair.run()
      expect(pair.heard).toEqual(['opened', '1', '2', '3', '4', '5'])
      frames(connection, 6)
      connection.close()
      expect(connection.send(Uint8Array.of(7))).toBe(false)
      pair.run()
      expect(pair.asked).toEqual(['1', '2', '3', '4', '5', '6', 'closed'])
      expect(pair.heard.slice(6)).toEqual(['closed'])
    }
  })

  test('a close by the server arrives after its last frames', () => {
    const pair = new Pair()
    pair.connect()
    pair.run()
    frames(pair.taken[0] as Connection, 1, 2)
    pair.taken[0]?.close()
    pair.run()
    expect(pair.heard).toEqual(['opened', '1', '2', 'closed'])
    expect(pair.asked).toEqual(['closed'])
  })

  test('a connection that is closed before it is open ends on both sides', () => {
    const pair = new Pair()
    pair.connect().close()
    pair.run()
    expect(pair.heard).toEqual(['closed'])
    expect(pair.asked).toEqual([])
    const other = new Pair()
    const connection = other.connect()
    while (other.taken.length === 0) other.world.runUntil(other.world.now + 0.1)
    connection.close()
    other.run()
    expect(other.heard).toEqual(['closed'])
    expect(other.asked).toEqual(['closed'])
  })

  test('a full buffer accepts nothing until something has arrived', () => {
    const pair = new Pair({ bufferBytesMax: 10 })
    const connection = pair.connect()
    expect(connection.send(new Uint8Array(8))).toBe(true)
    expect(connection.send(new Uint8Array(3))).toBe(false)
    pair.run()
    expect(connection.send(new Uint8Array(10))).toBe(true)
  })
})

describe('when a process ends', () => {
  test('a connection is refused, or stays silent if the machine is off', () => {
    const pair = new Pair()
    pair.end('kill')
    pair.connect()
    pair.run()
    expect(pair.heard).toEqual(['the connection was refused'])
    const off = new Pair()
    off.end('power')
    off.connect()
    expect(off.run().heard).toEqual([])
  })

  test('its connections are reset, and it receives no further frame', () => {
    const pair = new Pair()
    const connection = pair.connect()
    pair.run()
    frames(connection, 1)
    pair.end('kill')
    expect(pair.run().heard).toEqual(['opened', reset])
    expect(pair.asked).toEqual([])
  })

  test('by a power failure, its peers notice it only when they send after its return', () => {
    const pair = new Pair()
    const connection = pair.connect()
    pair.run()
    pair.end('power')
    frames(connection, 1)
    expect(pair.run().heard).toEqual(['opened'])
    pair.restart()
    expect(pair.run().heard).toEqual(['opened'])
    frames(connection, 2)
    expect(pair.run().heard).toEqual(['opened', reset])
    expect(pair.asked).toEqual([])
  })
})

describe('the network', () => {
  test('holds messages of a blocked direction until every block is removed', () => {
    const pair = new Pair()
    const connection = pair.connect()
    pair.run()
    pair.connections.block('server', 'client')
    pair.connections.block('server', 'client')
    frames(connection, 1, 2)
    pair.run()
    pair.connections.unblock('server', 'client')
    pair.run()
    expect([pair.asked, pair.heard]).toEqual([['1', '2'], ['opened']])
    pair.connections.unblock('server', 'client')
    expect(pair.run().heard).toEqual(['opened', '1', '2'])
  })

  test('delivers nothing after a connection breaks, which is reported once', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const pair = new Pair({}, seed)
      const connection = pair.connect()
      pair.run()
      frames(connection, 1)
      pair.connections.break(() => true)
      frames(connection, 2)
      pair.run()
      expect(pair.asked).not.toContain('2')
      expect(pair.heard.filter((what) => what === reset)).toHaveLength(1)
      expect(pair.heard.at(-1)).toBe(reset)
      expect(pair.asked.at(-1)).toBe(reset)
    }
  })

  test('breaks only the chosen connections', () => {
    const pair = new Pair()
    const connection = pair.connect()
    pair.run()
    pair.connections.break((dialled, listening) => dialled === 'server' && listening === 'client')
    frames(connection, 1)
    expect(pair.run().heard).toEqual(['opened', '1'])
  })

  test('may leave connections half-open, which no side notices', () => {
    const pair = new Pair({ halfOpenChance: 1 })
    const connection = pair.connect()
    pair.run()
    pair.connections.break(() => true)
    frames(connection, 1)
    expect(pair.run().heard).toEqual(['opened'])
    expect(pair.asked).toEqual([])
    expect(pair.connections.halfOpen).toBe(1)
  })

  test('delivers what it held when its faults end', () => {
    const pair = new Pair({ breakChance: 1 })
    pair.connections.block('client', 'server')
    const connection = pair.connect()
    pair.run()
    pair.connections.calm()
    pair.run()
    frames(connection, 1, 2, 3)
    pair.connections.block('client', 'server')
    expect(pair.run().heard).toEqual(['opened', '1', '2', '3'])
  })

  test('breaks connections at frames', () => {
    const pair = new Pair({ breakChance: 1 })
    const connection = pair.connect()
    pair.run()
    frames(connection, 1)
    expect(pair.run().heard).toEqual(['opened', reset])
    expect(pair.connections.broken).toBe(1)
  })
})
