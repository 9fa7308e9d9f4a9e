/** The reference of the core names each effect, and has the right defaults. */
import { defaultOptions } from 'kontiki/raft'
import { expect, test } from 'vitest'
import { raftDefaults } from '../../packages/kontiki/src/api/calls/index.ts'
import { raftOptions } from '../../packages/kontiki/src/consensus/raft/index.ts'
import { readText } from '../tidy/tree.ts'

const page = readText('docs/reference/core.md')
const source = readText('packages/kontiki/src/consensus/raft/effects.ts')

test('the page has a row for each effect', () => {
  const [effects = ''] = /interface Effects \{.*?^\}/ms.exec(source) ?? []
  const names = effects.match(/(?<=^ {2}readonly )\w+/gm) ?? []
  expect(names).toContain('discardPrefix')
  expect(names.filter((name) => !page.includes(`\n| \`${name}\` |`))).toEqual([])
})

test('the page has each default that differs from the library, and only correct defaults', () => {
  const library = new Map(Object.entries(raftOptions(raftDefaults)))
  const defaults = new Map(Object.entries(defaultOptions))
  const [, options = ''] = /^## Options$(.*?)^## /ms.exec(page) ?? []
  const rows = [...options.matchAll(/^\| `(\w+)` \| (\w+) \|/gm)]
  const listed = rows.map(([, name = '']) => name)
  expect(rows.map(([, , value]) => value)).toEqual(listed.map((name) => `${defaults.get(name)}`))
  const differing = [...defaults.keys()].filter((name) => library.get(name) !== defaults.get(name))
  expect(listed).toEqual(expect.arrayContaining(differing))
})
