/** A setting that the table accepts, but that no opener passes on, would be silently ignored. */
import { expect, test } from 'vitest'
import { filesBelow, readText } from './tree.ts'

const source = 'packages/kontiki/src'

test('the library reads each setting of the table', () => {
  const names = readText(`${source}/api/settings/table.ts`).match(/\w+(?=: \{ of: )/g) ?? []
  const code = ['api/open-server', 'api/open-client', 'api/sharing', 'store/open-store']
    .flatMap((folder) => filesBelow(`${source}/${folder}`))
    .map(readText)
    .join('\n')
    .replace(/\/\*\*.*?\*\//gs, '')
  // A setting is read as a property, or by destructuring.
  const read = code.match(/\.\w+|\{[^{}]*\}(?= =|:)/g)?.flatMap((text) => text.split(/\W+/))
  expect(names).toContain('segmentBytes')
  expect(names.filter((name) => !read?.includes(name))).toEqual([])
})
