/** The scripts of this repository explain themselves with `--help`, and then do nothing else. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'

test.each([
  ['scripts/build.mjs', 'Builds dist/ in every package.'],
  ['test/rigs/flood.mjs', 'Floods three `kontiki serve`'],
  ['test/rigs/fuzz.mjs', 'Sends mutated input'],
  ['test/rigs/judge.mjs', "Runs etcd's own tests"],
  ['test/rigs/mutants/run.mjs', 'Applies each mutant'],
  ['test/rigs/repeat-tests.mjs', 'Checks whether the tests pass every time.'],
  ['test/rigs/replace-cluster.mjs', 'Replaces all servers of a running cluster'],
  ['test/rigs/unauthenticated.mjs', 'Attacks three `kontiki serve`'],
  ['scripts/test.mjs', 'Runs the fast tests'],
])('%s --help', (script, start) => {
  const { status, stdout } = spawnSync(process.execPath, [script, '--help'], { encoding: 'utf8' })
  expect(status).toBe(0)
  expect(stdout.startsWith(start)).toBe(true)
  expect(stdout).not.toMatch(/^(\/\/|import)/m)
})
