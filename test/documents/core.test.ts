/** The reference of the core names each input, effect, answer and notice, and its defaults. */
import { defaultOptions } from 'kontiki/raft'
import { expect, test } from 'vitest'
import { raftDefaults } from '../../packages/kontiki/src/api/calls/index.ts'
import { raftOptions } from '../../packages/kontiki/src/consensus/raft/index.ts'
import { readText } from '../tidy/tree.ts'

const page = readText('docs/reference/core.md')
const source = (name: string) => readText(`packages/kontiki/src/consensus/raft/${name}.ts`)

test('the page names each kind of input and effect', () => {
  const kinds = (source('input') + source('effects')).match(/(?<=readonly kind: ')\w+/g) ?? []
  const [effects = ''] = /interface Effects \{.*?^\}/ms.exec(source('effects')) ?? []
  const names = [...kinds, ...(effects.match(/(?<=^ {2}readonly )\w+/gm) ?? [])]
  expect(names).toEqual(expect.arrayContaining(['tick', 'roleChanged', 'discardPrefix']))
  expect(names.filter((name) => !page.includes(`\`${name}\``))).toEqual([])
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
