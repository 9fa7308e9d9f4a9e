/**
 * Checks the list of mutants (test/rigs/mutants) before any of them runs: each can be applied to
 * the current code, and test/rigs/mutants/results.tsv has its result.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'

interface Edit {
  readonly file: string
  readonly replace: string
  readonly by: string
}

interface Mutant extends Partial<Edit> {
  readonly name: string
  readonly bug: string
  readonly edits?: readonly Edit[]
  readonly tests?: readonly string[]
}

const root = join(import.meta.dirname, '../..')
const list = pathToFileURL(join(root, 'test/rigs/mutants/list.mjs')).href
const { mutants } = (await import(list)) as { readonly mutants: readonly Mutant[] }

function read(path: string): string {
  return readFileSync(join(root, path), 'utf8')
}

function editsOf({ edits, file = '', replace = '', by = '' }: Mutant): readonly Edit[] {
  return edits ?? [{ file, replace, by }]
}

describe('the mutants', () => {
  test('can be applied: the text that each replaces is in its file exactly once', () => {
    const misplaced = mutants.filter((mutant) =>
      editsOf(mutant).some(({ file, replace }) => read(file).split(replace).length !== 2),
    )
    expect(misplaced.map(({ name }) => name)).toEqual([])
  })

  test('change something, and describe it', () => {
    const idle = mutants.filter(
      (mutant) => mutant.bug === '' || editsOf(mutant).some(({ replace, by }) => replace === by),
    )
    expect(idle.map(({ name }) => name)).toEqual([])
    expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length)
  })

  test('name existing tests', () => {
    const lost = mutants
      .flatMap(({ tests = [] }) => tests)
      .filter((path) => !existsSync(join(root, path)))
    expect(lost).toEqual([])
  })

  test('are listed once each in test/rigs/mutants/results.tsv, with what caught them', () => {
    const rows = read('test/rigs/mutants/results.tsv').matchAll(/^(\S+)\t(?:\d+|-)\t.+$/gm)
    expect([...rows].map(([, name]) => name)).toEqual(mutants.map(({ name }) => name))
  })
})
