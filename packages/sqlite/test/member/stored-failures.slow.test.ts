/** Which of its stored failures a restarted member confirms with the other members. */
import { beforeAll, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Command } from '../../src/engine/commands.ts'
import { Engine, reportsMax } from '../../src/engine/engine.ts'
import { realEngineRuntime } from '../../src/engine/engine-runtime.ts'
import { encode, encodeError } from '../../src/engine/values.ts'
import { possiblyLocalError } from '../../src/sql/errors.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const report: Command = ['report', 'entry 1', 'a', 'SQLITE_NOMEM', '[]']
const entryAt = (index: number) => ({ index, dateMs: 0, seed: Uint8Array.of(1) })

test.each<[string, number, Command, number[]]>([
  ['as many reports as are kept', reportsMax, report, [1, 5000]],
  ['more reports than are kept', reportsMax + 1, report, [5000]],
  ['many reports of an older one', reportsMax + 1, ['report', 'entry 0', 'a', '', '[]'], [1, 5000]],
  ['many other commands', reportsMax + 1, ['version', ''], [1, 5000]],
])('two failures with %s between them', async (_, count, command, expected) => {
  const folder = newFolder()
  const { file } = new Copy({}, folder)
  const engine = new Engine(`${folder}/1.sqlite`, { role: 'server', runtime: realEngineRuntime })
  const failure = encodeError(possiblyLocalError('SQLITE_NOMEM'))
  engine.connection.driver.exec('PRAGMA synchronous = OFF')
  engine.commit([entryAt(1)], [failure])
  for (let n = 0; n < count; n++) {
    engine.apply({ commands: [{ ...entryAt(2 + n), command: encode(command) }], features: [] })
  }
  engine.commit([entryAt(5000)], [failure])
  engine.connection.close()
  const confirmed: number[] = []
  file.confirmFailure = async (index) => void confirmed.push(index)
  file.confirmStoredFailures()
  expect(confirmed).toEqual(expected)
})
