/**
 * No name that the manual shows is removed or added unnoticed. Each line of public-names.tsv has an
 * export or a command, and then its members or flags. `UPDATE=1` records the current names.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'
import { commandNames, documented, exportedNames, type Names } from './public-names.ts'

const path = 'test/releases/public-names.tsv'

/** Returns the names and members of `all` that `other` lacks. */
function without(all: Names, other: Names): string[] {
  return [...all].flatMap(([name, members]) => {
    const found = other.get(name)
    if (found === undefined) return [name]
    return members.filter((one) => !found.includes(one)).map((one) => `${name} ${one}`)
  })
}

test('the documented exports, options, commands and flags are the recorded ones', async () => {
  const current = documented(new Map([...(await exportedNames()), ...(await commandNames())]))
  if (process.env.UPDATE === '1') {
    const lines = [...current].map(([name, members]) => [name, ...new Set(members)].join('\t'))
    writeFileSync(join(root, path), `${lines.sort().join('\n')}\n`)
  }
  const rows = readText(path)
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t'))
  const recorded: Names = new Map(rows.map(([name = '', ...members]) => [name, members]))
  expect(without(recorded, current), 'removed names: each needs an upgrade step').toEqual([])
  expect(without(current, recorded), 'new names: record them with UPDATE=1').toEqual([])
})
