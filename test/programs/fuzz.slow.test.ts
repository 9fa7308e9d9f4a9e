/** Runs the fuzzer for a few seconds with fixed input. `npm run fuzz` is for long runs. */
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { runNode } from '../harness/running.ts'

const script = fileURLToPath(new URL('../../scripts/fuzz.mjs', import.meta.url))

test('changed input stops no server, and damaged files are detected', async () => {
  const ended = await runNode([script, '--seed', '1', '--inputs', '5'])
  expect(ended).toMatchObject({ status: 0, stdout: expect.stringContaining('nothing found') })
})
