/**
 * No public name of a release is removed. public-names.tsv records them: each line has an export or
 * a command, and then its members or flags. For a release, `UPDATE=1` adds the present names.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'
import { commandNames, exportedNames } from './public-names.ts'

const path = 'test/releases/public-names.tsv'

test('each export, option, command and flag of a release still exists', async () => {
  const present = new Map([...(await exportedNames()), ...(await commandNames())])
  const recorded = readText(path).trimEnd().split('\n')
  expect(recorded.length).toBeGreaterThan(400)
  const missing = recorded.flatMap((line) => {
    const [name = '', ...members] = line.split('\t')
    const found = present.get(name)
    if (found === undefined) return [name]
    return members.filter((one) => !found.includes(one)).map((one) => `${name} ${one}`)
  })
  expect(missing).toEqual([])
  if (process.env.UPDATE === '1') {
    const lines = [...present].map(([name, members]) => [name, ...new Set(members)].join('\t'))
    writeFileSync(join(root, path), `${lines.sort().join('\n')}\n`)
  }
})
