/** A reader finds every page of docs/ from one of its tables of contents. */
import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { filesBelow, readText } from '../tidy/tree.ts'

test('the tables of contents list every page', () => {
  const contents = ['docs/README.md', 'docs/internals/README.md']
  const listed = contents.flatMap((path) => {
    const links = readText(path).match(/(?<=\]\()[^)#]+/g) ?? []
    return links.map((link) => posix.join(posix.dirname(path), link))
  })
  const pages = filesBelow('docs').filter((path) => path.endsWith('.md'))
  expect(pages.filter((path) => !listed.includes(path))).toEqual([])
})
