/** The built library, which has one bundle for each folder, and the bundled programs. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'

const dist = join(import.meta.dirname, '../../packages/kontiki/dist')
const load = (path: string) => createRequire(import.meta.url)(join(dist, path))

/** Returns the files and the packages that Node loads for an entry. */
function importsOf(entry: string, folder: string = dist): string[] {
  const found = new Set([join(folder, entry)])
  for (const file of found) {
    if (!file.startsWith(folder)) continue
    const lines = readFileSync(file, 'utf8').matchAll(
      /^(?:import|export .*from).* ["'](.+)["'];$/gm,
    )
    for (const [, name = ''] of lines) found.add(name[0] === '.' ? join(dirname(file), name) : name)
  }
  return [...found]
}

test('the library loads a few files, and not one for each module', () => {
  const files = importsOf('index.js').filter((one) => one.startsWith(dist))
  expect(files).toContain(join(dist, 'consensus/raft/bundle.js'))
  expect(files.length).toBeLessThan(40)
})

test('kontiki-etcd loads no file for the modules that only export from others', () => {
  const programs = join(import.meta.dirname, '../../bin/dist')
  const files = importsOf('flags.js', programs).filter((one) => one.startsWith(programs))
  expect(files.length).toBeGreaterThan(1)
  const hasCode = (file: string) => /^(?!import |export \{|$)/m.test(readFileSync(file, 'utf8'))
  // One such file remains, whose only effect is the order of the library's bundles.
  expect(files.filter((file) => !hasCode(file)).length).toBeLessThanOrEqual(1)
})

test('the core loads nothing of Node, and no other package', () => {
  expect(importsOf('raft.js').filter((one) => !one.startsWith(dist))).toEqual([])
})

test.each(['index', 'client', 'raft'])('%s exports the names of its source', (name) => {
  expect(Object.keys(load(`${name}.js`))).toEqual(Object.keys(load(`../compiled/${name}.js`)))
})

test('the entries and the modules share their classes', () => {
  const paths = ['index.js', 'client.js', 'base/errors.js']
  const classes = new Set(paths.map((path) => load(path).KontikiError))
  expect([...classes]).toEqual([expect.any(Function)])
})
