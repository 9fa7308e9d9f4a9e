/** Runs the fuzzer for a few seconds with fixed input. `npm run tool -- fuzz` is for long runs. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'
import { runNode } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { root } from '../tidy/tree.ts'

const script = fileURLToPath(new URL('../rigs/fuzz.mjs', import.meta.url))

beforeAll(async () => {
  await promisify(execFile)(process.execPath, ['scripts/ready.mjs', '--tools'], { cwd: root })
  await provideDriver()
}, 900_000)

test('changed input stops no server, and damaged files are detected', async () => {
  const ended = await runNode([script, '--seed', '1', '--inputs', '5'])
  expect(ended).toMatchObject({ status: 0, stdout: expect.stringContaining('nothing found') })
})
