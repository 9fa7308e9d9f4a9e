/** The tests that guarantees.md and security.md list for the manual's statements exist. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { root } from '../tidy/tree.ts'

describe.each(['guarantees.md', 'security.md'])('%s', (name) => {
  test('has a list of tests that all exist', () => {
    const list = readFileSync(join(root, 'test/documents', name), 'utf8')
    const named = [...list.matchAll(/\[([^\]]+)\]\(\.\.\/\.\.\/([^)]+\.test\.ts)\)/g)]
    expect(named.length).toBeGreaterThan(30)
    const missing = named.filter(([, title, path]) => {
      const text = readFileSync(join(root, path as string), 'utf8')
      return !["'", '"'].some((quote) => text.includes(`(${quote}${title}${quote},`))
    })
    expect(missing.map(([, title, path]) => `${path}: ${title}`)).toEqual([])
  })
})
