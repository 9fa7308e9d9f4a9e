/** `npm run bench -- sweep` compiles and runs, here with few groups at their smallest size. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { root } from '../tidy/tree.ts'

function sweep(...args: string[]) {
  const command = ['run', '--silent', 'bench', '--', 'sweep', '--systems', 'kontiki', ...args]
  return spawnSync('npm', command, { cwd: root, encoding: 'utf8' })
}

test('with three members and a baseline, each row has a gain with its range', () => {
  const few = ['--kinds', 'locks', '--scale', '0.01', '--members', '3']
  const { status, stdout } = sweep(...few, '--baseline', '.', '--rounds', '2')
  const rows = [...stdout.matchAll(/^locks: (.+?) {2}.* \([\d.]+ to [\d.]+\)/gm)]
  expect([status, rows.map(([, name]) => name).sort()]).toEqual([
    0,
    ['64 uncontended', 'n/20, one lock, 16 callers', 'n/20, one lock, all at once'],
  ])
}, 180_000)

test('another number of members is refused', () => {
  const { status, stderr } = sweep('--members', '2')
  expect([status, stderr]).toEqual([2, expect.stringContaining('--members must be 1 or 3')])
}, 180_000)
