/** Commands that fill the buffer of a server, or the log of a leader (C12). */
import { describe, expect, test } from 'vitest'
import { bufferedCommandsMax } from '../../src/server/command-router.ts'
import { commandDatagram, commandsOf, three, World } from './world.ts'

describe('a command (C12)', () => {
  test('is dropped, with a warning, if it is the oldest in a full buffer', () => {
    const world = new World()
    const single = world.add('a:1', three)
    for (let i = 1; i <= bufferedCommandsMax + 3; i++)
      single.server.receive(commandDatagram(`c${i}`), null)
    expect(single.server.counters.commandsDroppedByBuffer).toBe(3)
    expect(single.warned).toEqual(['bufferFull', 'bufferFull', 'bufferFull'])
    world.add('b:2', three)
    world.add('c:3', three)
    world.elect()
    world.runUntil(() => single.lines.length === bufferedCommandsMax, 'the rest is committed')
    expect(commandsOf(single)[0]).toBe('c4')
    expect(commandsOf(single).at(-1)).toBe(`c${bufferedCommandsMax + 3}`)
  })

  test('that a leader cannot accept yet waits until others are committed', () => {
    const world = new World()
    for (const id of three) world.add(id, three, { datagramBytesMax: 65_507 })
    const leader = world.elect()
    const others = three.filter((id) => id !== leader.server.id)
    for (const id of others) world.cutOff.add(id)
    const command = 'x'.repeat(60_000)
    for (let i = 0; i < 300; i++) leader.server.receive(commandDatagram(command), null)
    world.settle()
    // 16 MiB are in the log, which is the limit: 279 commands.
    expect(leader.server.state.log.lastIndex).toBe(1 + 279)
    expect(leader.server.waitingCommands).toBe(21)
    for (const id of others) world.cutOff.delete(id)
    world.runUntil(() => leader.server.waitingCommands === 0, 'there is room for all')
    world.settle()
    expect(leader.server.state.log.lastIndex).toBe(1 + 300)
  })
})
