/**
 * examples/README.md lists every example, and shows the output of those that embed servers.
 * package.slow.test.ts runs these from the packed files, and compares their output.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'
import { outputsOf } from './pages.ts'

const readme = readText('examples/README.md')
const entries = readdirSync(join(root, 'examples'))
const files = entries.filter((file) => /\.m[jt]s$/.test(file))
const programs = files.filter((file) => readText(`examples/${file}`).includes("from 'kontiki"))

test('the README lists each example, with the output of those that embed servers', () => {
  expect(programs.length).toBeGreaterThanOrEqual(5)
  const below = ['recipes', 'applications'].flatMap((folder) => {
    return readdirSync(join(root, 'examples', folder)).map((file) => `${folder}/${file}`)
  })
  for (const path of [...entries.filter((name) => name !== 'README.md'), ...below]) {
    expect(readme).toContain(`](${path}`)
  }
  expect(
    outputsOf(readme)
      .map(([file]) => file)
      .sort(),
  ).toEqual(programs.sort())
})

test('no two examples use the same ports', () => {
  const ports = programs.map((file) => /PORTS \?\? '([\d,]+)'/.exec(readText(`examples/${file}`)))
  expect(ports).not.toContain(null)
  expect(new Set(ports.map((match) => match?.[1])).size).toBe(programs.length)
})
