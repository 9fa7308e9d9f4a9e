/** `npm run docs` covers each public entry, under the name that programs import. */
import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { readText } from '../tidy/tree.ts'

interface Manifest {
  readonly name: string
  readonly exports: Readonly<Record<string, { readonly 'kontiki-source'?: string }>>
}

const entries = ['.', 'packages/grpc'].flatMap((folder) => {
  const { name, exports }: Manifest = JSON.parse(readText(`${folder}/package.json`))
  return Object.entries(exports).flatMap(([path, { 'kontiki-source': source }]) => {
    if (source === undefined || path.startsWith('./internal/')) return []
    return { name: posix.join(name, path), source: posix.join(folder, source) }
  })
})

test('typedoc.json lists exactly the public entries', () => {
  const { entryPoints }: { entryPoints: string[] } = JSON.parse(readText('typedoc.json'))
  expect(entryPoints.toSorted()).toEqual(entries.map(({ source }) => source).sort())
})

test.each(entries)('the opening comment of $name gives its page that name', ({ name, source }) => {
  expect(/@module (\S+)/.exec(readText(source))?.[1]).toBe(name)
})
