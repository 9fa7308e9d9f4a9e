/** `npm run bench -- stalls` compiles and runs, here with few keys. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { root } from '../tidy/tree.ts'

function bench(...args: string[]) {
  const env = { ...process.env, KONTIKI_BENCH_KEYS: '2000' }
  const command = ['run', '--silent', 'bench', '--', 'stalls', ...args]
  return spawnSync('npm', command, { cwd: root, env, encoding: 'utf8' })
}

test('each selected kind has a line for both sizes', () => {
  const { status, stdout } = bench('--kinds', 'gateway,watch,machine-snapshot')
  const lines = [...stdout.matchAll(/^([a-z-]+) +([\d,]+) +\d/gm)].map((one) =>
    one.slice(1).join(' '),
  )
  const expected = ['gateway', 'watch', 'machine-snapshot'].flatMap((name) => [
    `${name} 200`,
    `${name} 2,000`,
  ])
  expect([status, lines]).toEqual([0, expected])
}, 180_000)

test('an unknown kind is refused with the list of all', () => {
  const { status, stderr } = bench('--kinds', 'ranges')
  expect([status, stderr]).toEqual([2, expect.stringContaining('no kind ranges; use range, ')])
}, 180_000)
