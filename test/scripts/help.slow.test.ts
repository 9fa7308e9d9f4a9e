/** The scripts of this repository explain themselves with `--help`, and then do nothing else. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'

test.each([
  ['scripts/build.mjs', 'Builds dist/ in every package.'],
  ['scripts/flood.mjs', 'Floods three `kontiki serve`'],
  ['scripts/fuzz.mjs', 'Sends mutated input'],
  ['scripts/judge.mjs', "Runs etcd's own tests"],
  ['scripts/mutants/run.mjs', '`npm run mutants` applies each mutant'],
  ['scripts/repeat-tests.mjs', 'Checks whether the tests pass every time.'],
  ['scripts/replace-cluster.mjs', 'Replaces all servers of a running cluster'],
  ['scripts/unauthenticated.mjs', 'Attacks three `kontiki serve`'],
  ['scripts/test.mjs', 'Runs the fast tests'],
])('%s --help', (script, start) => {
  const { status, stdout } = spawnSync(process.execPath, [script, '--help'], { encoding: 'utf8' })
  expect(status).toBe(0)
  expect(stdout.startsWith(start)).toBe(true)
  expect(stdout).not.toMatch(/^(\/\/|import)/m)
})
