/** The page of guarantees has every error code, and the tests that guarantees.md lists exist. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { root } from '../tidy/tree.ts'

const page = readFileSync(join(root, 'docs/guide/guarantees.md'), 'utf8')

describe('docs/guide/guarantees.md', () => {
  test('has a list of tests that all exist', () => {
    const list = readFileSync(join(root, 'test/documents/guarantees.md'), 'utf8')
    const named = [...list.matchAll(/\[([^\]]+)\]\(\.\.\/\.\.\/([^)]+\.test\.ts)\)/g)]
    expect(named.length).toBeGreaterThan(30)
    const missing = named.filter(([, title, path]) => {
      const text = readFileSync(join(root, path as string), 'utf8')
      return !["'", '"'].some((quote) => text.includes(`test(${quote}${title}${quote}`))
    })
    expect(missing.map(([, title, path]) => `${path}: ${title}`)).toEqual([])
  })

  test('explains every code with which an operation can fail', () => {
    const source = readFileSync(join(root, 'packages/kontiki/src/client/errors.ts'), 'utf8')
    const codes = [...source.matchAll(/^ {2}\| '([A-Z_]+)'$/gm)].map(([, code]) => code as string)
    expect(codes.length).toBeGreaterThan(8)
    for (const code of codes) expect(page).toContain(`| \`${code}\` |`)
  })
})
