/** An engine remembers that plain writes need not wait, until an entry may have changed that. */
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Engine, ownTables } from '../src/engine/engine.ts'
import { revision2 } from '../src/engine/features.ts'
import { decodeResponse, encode } from '../src/engine/values.ts'
import { newFolder } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const write = encode(['write', encode(['batch', ['SELECT 1', [], null]]), false, false])

function open(path: string, role: 'server' | 'helper'): Engine {
  const engine = new Engine(path, { role })
  onTestFinished(() => engine.connection.close())
  engine.connection.driver.exec(ownTables)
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
  expect(server.isHeldAt(1)).toBe(false)
  expect(statements).not.toHaveBeenCalled()

  apply(engines[role], 2, encode(['hold']))
  expect(server.isHeldAt(2)).toBe(true)
  expect(apply(server, 3, write)).toBeNull()
})
