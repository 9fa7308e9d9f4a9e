/** The reference of the core has each input, effect, answer, notice and option of the code. */
import { defaultOptions } from 'kontiki/raft'
import { expect, test } from 'vitest'
import { raftDefaults } from '../../packages/kontiki/src/library/options.ts'
import { raftOptions } from '../../packages/kontiki/src/raft/index.ts'
import { readText } from '../tidy/tree.ts'

const page = readText('docs/reference/core.md')
const source = (name: string) => readText(`packages/kontiki/src/raft/${name}.ts`)

test('the page names each kind of input and effect', () => {
  const kinds = (source('input') + source('effects')).match(/(?<=readonly kind: ')\w+/g) ?? []
  const [effects = ''] = /interface Effects \{.*?^\}/ms.exec(source('effects')) ?? []
  const names = [...kinds, ...(effects.match(/(?<=^ {2}readonly )\w+/gm) ?? [])]
  expect(names).toEqual(expect.arrayContaining(['tick', 'roleChanged', 'discardPrefix']))
  expect(names.filter((name) => !page.includes(`\`${name}\``))).toEqual([])
})

test('the page has the default of each option, unless the settings have the same one', () => {
  const settings = readText('docs/reference/settings.md')
  const library = new Map(Object.entries(raftOptions(raftDefaults)))
  const own = Object.entries(defaultOptions).filter(([name, value]) => {
    return library.get(name) !== value || !settings.includes(`| \`${name}\` |`)
  })
  const rows = own.map(([name, value]) => {
    const shown = typeof value === 'function' ? '' : `${value?.toLocaleString('en') ?? null} `
    return `| \`${name}\` | ${shown}|`
  })
  expect(rows.filter((row) => !page.includes(row))).toEqual([])
})
