/** The benchmark of the course builds its own requests, and the servers must answer them. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { root } from '../tidy/tree.ts'

test('no request of the benchmark fails', () => {
  const options = ['--rounds', '1', '--seconds', '0.2', '--in-flight', '1']
  const command = ['run', '--silent', 'bench', '--', 'course', ...options]
  const { status, stdout } = spawnSync('npm', command, { cwd: root, encoding: 'utf8' })
  const answered = stdout.split('\n').filter((line) => line.startsWith('course, answered '))
  expect([status, answered]).toEqual([0, [expect.not.stringContaining('failed')]])
})
