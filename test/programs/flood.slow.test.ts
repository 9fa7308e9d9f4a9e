/** Real servers under a short flood. test/rigs/flood.mjs itself is for long ones. */
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { type Ended, runNode } from '../harness/running.ts'

const script = fileURLToPath(new URL('../rigs/flood.mjs', import.meta.url))

/** Long timeouts, since other tests run at the same time: the speed does not matter here. */
const patience = ['--timeout', '30']

function flood(...args: readonly string[]): Promise<Ended> {
  return runNode([script, ...args, ...patience], { KONTIKI_ELECTION_TIMEOUT: '400ms' })
}

test('servers survive more connections than files that they may open', async () => {
  const { status, stdout, stderr } = await flood(
    ...['connections', '--count', '400', '--open-files', '400', '--seconds', '2'],
  )
  expect(stdout).toContain('servers that ended                 0              0\n')
  expect(status, stdout + stderr).toBe(0)
})

test('servers survive random and changed frames', async () => {
  const { status, stdout, stderr } = await flood('frames', '--count', '300')
  expect(stdout).toContain('servers that ended                 0              0\n')
  expect(status, stdout + stderr).toBe(0)
})
