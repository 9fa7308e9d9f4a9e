/** The lists that order the test files would ignore a file that has been moved. */
import { expect, test } from 'vitest'
import { busyClusters } from '../harness/busy-clusters.ts'
import { first } from '../harness/longest-first.ts'
import { filesBelow } from '../tidy/tree.ts'

test('each listed file exists', () => {
  const files = ['packages', 'test'].flatMap(filesBelow)
  const listed = [...busyClusters, ...first.map((name) => `/${name}.test.ts`)]
  expect(listed.filter((name) => !files.some((file) => file.endsWith(name)))).toEqual([])
})
