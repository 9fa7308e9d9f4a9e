/** The flag that holds plain writes back, and the entries that are answered during a trial. */
import { join } from 'node:path'
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import type { Command } from '../../src/engine/commands.ts'
import { decodeEarlyWrite, encodeEarlyWrite } from '../../src/engine/early-write.ts'
import { Engine, internalTablesSql } from '../../src/engine/engine.ts'
import { revision2 } from '../../src/engine/features.ts'
import { isRequest } from '../../src/engine/requests.ts'
import { decodeResponse, encode, malformed } from '../../src/engine/values.ts'
import { SimulatedClock } from '../clock.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

const write = encode(['write', encode(['batch', ['SELECT 1', [], null]]), false, false])

function open(path: string, role: 'server' | 'helper'): Engine {
  // With a real clock, a server on a busy host would leave the write to a helper.
  const engine = new Engine(path, { role, runtime: new SimulatedClock() })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(internalTablesSql)
  return engine
}

function apply(engine: Engine, index: number, command: Uint8Array): unknown {
  const commands = [{ index, command, dateMs: 0, seed: new Uint8Array(16) }]
  return decodeResponse(engine.apply({ commands, features: [revision2] })[0] as Uint8Array)
}

test.each(['server', 'helper'] as const)('a flag that the %s sets holds writes back', (role) => {
  const path = join(newFolder(), 'db')
  const engines = { server: open(path, 'server'), helper: open(path, 'helper') }
  const { server } = engines
  expect(apply(server, 1, write)).not.toBeNull()
  const statements = vi.spyOn(server.connection, 'own')
  expect(server.hasHoldFlagAt(1)).toBe(false)
  expect(statements).not.toHaveBeenCalled()

  apply(engines[role], 2, encode(['hold']))
  expect(server.hasHoldFlagAt(2)).toBe(true)
  expect(apply(server, 3, write)).toBeNull()
})

const insert = (key: string) => `INSERT INTO t VALUES ('${key}')`

test.each(['sync', 'entry'])(
  'held entries keep the trial, and the next %s stores them',
  async (next) => {
    const folder = newFolder()
    const copy = new SimulatedCopy({}, folder)
    await copy.write('CREATE TABLE t (key TEXT)')
    const tx = await copy.db.begin({ holdMs: Infinity })
    await tx.run(insert('a'))
    const trials = vi.spyOn(copy.file.requests.trials, 'run')
    await copy.propose(['write', encode(['batch', [insert('held'), [], null]]), false, false])
    await copy.propose(['hold'])
    await tx.run(insert('b'))
    expect(trials.mock.calls[0]).toMatchObject([{ from: 1 }])
    expect(await trials.mock.results[0]?.value).not.toEqual(['again', 'server'])
    await (next === 'sync' ? copy.file.sync(0) : tx.commit())
    await tx.rollback()
    await copy.file.close()
    const other = new SimulatedCopy()
    await other.apply(copy.log)
    expect(other.results).toEqual(copy.results)
    expect(new SimulatedCopy({}, folder).file.stored()).toEqual(other.file.stored())
  },
)

test('only entries that change nothing keep a trial, and all have their usual result', async () => {
  const definition = { skipEntry: 3 }
  const copy = new SimulatedCopy(definition)
  await copy.write('CREATE TABLE t (key TEXT)')
  const batch = encode(['batch', [insert('a'), [], null]])
  const plain = (hasWaited: boolean, inner = batch) => encode(['write', inner, false, hasWaited])
  const keepsTrial = async (command: Uint8Array): Promise<boolean> => {
    const { trials } = copy.file.requests
    const trial = { kind: 'step', ticket: 'a/1', place: 'server', timeoutMs: 1000 } as const
    const step = (from: number, seen: Uint8Array) => {
      const next = ['SELECT 1', [], 'all'] as const
      return trials.run({ ...trial, start: ['', 0, true], from, replayed: [], next, seen })
    }
    const [, digest] = await step(0, Uint8Array.of())
    await copy.apply([{ command, index: copy.log.length + 1, dateMs: 0, seed: Uint8Array.of(1) }])
    return (await step(1, digest as Uint8Array))[0] === 'result'
  }
  await copy.propose(['hold'])
  for (const [name, command, isKept] of [
    ['the entry that is skipped', plain(false), false],
    ['a write that has not waited', plain(false), true],
    ['an early write', encodeEarlyWrite(1, plain(false)), true],
    ['a second hold', encode(['hold']), true],
    ['the write of an earlier release', batch, false],
    ['no command', Uint8Array.of(99), false],
    ['a write without SQL', plain(false, encode(['hold'])), false],
    ['a write that has waited', plain(true), false],
    ['a write without the flag', plain(false), false],
  ] as const) {
    expect(await keepsTrial(command), name).toBe(isKept)
  }
  expect(await copy.rows('SELECT count(*) FROM t')).toEqual([[3]])
  const other = new SimulatedCopy(definition)
  await other.apply(copy.log)
  expect(other.results).toEqual(copy.results)
})

test('only a complete early write is unwrapped', () => {
  const early = encodeEarlyWrite(7, write)
  expect(decodeEarlyWrite(early)).toEqual({ triedAt: 7, write: Buffer.from(write) })
  const others = [encode(['other', 7, write]), encode(['early', -1, write]), early.subarray(0, -1)]
  expect(others.map(decodeEarlyWrite)).toEqual([null, null, null])
})

test('before the second revision, an entry with one of its commands is malformed', async () => {
  const copy = new SimulatedCopy()
  copy.features = []
  await copy.write('CREATE TABLE t (n)')
  const write = ['write', encode(['batch', ['INSERT INTO t VALUES (1)', [], null]]), true, true]
  for (const command of [['hold'], ['commit', ['', 0, true], []], write]) {
    await expect(copy.propose(command as unknown as Command)).rejects.toThrow(malformed())
  }
  expect(await copy.rows('SELECT n FROM t')).toEqual([])
})

test('malformed requests get an error', async () => {
  const { file } = new SimulatedCopy()
  const inner = encode(['write', encode(['hold']), true, true])
  for (const request of [
    7,
    [],
    ['take'],
    ['judge', [1], true],
    ['write', 'a/1', 'server', 9000, inner],
  ]) {
    const bytes = encode([null, request])
    expect(isRequest(bytes)).toBe(true)
    const answer = await file.query(bytes)
    expect(() => decodeResponse(answer)).toThrow(malformed())
  }
})
