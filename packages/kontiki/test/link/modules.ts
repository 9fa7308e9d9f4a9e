/** Writes modules for the setting `thread`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { directory, kontiki, library } from './stores.ts'

const sqliteUrl = new URL('../../../sqlite/dist/index.js', import.meta.url).href

export const compiled = {
  kontiki,
  sqlite: (await import(sqliteUrl)) as typeof import('@kontiki/sqlite'),
}

/** Writes a module that has imported `kontiki` and `sqlite`. */
export function writeModule(code: string): URL {
  const path = join(directory(), 'module.mjs')
  const imports = `import * as kontiki from '${library}'; import * as sqlite from '${sqliteUrl}'`
  writeFileSync(path, `${imports}\n${code}`)
  return pathToFileURL(path)
}

/** Returns the settings `machines` and `thread`. `define` may use only its arguments. */
export function inThread<Machines, Given extends unknown[]>(
  define: (libraries: typeof compiled, ...given: Given) => Machines,
  ...given: Given
): { machines: Machines; thread: URL } {
  const call = `(${define})({ kontiki, sqlite }, ...${JSON.stringify(given)})`
  return {
    machines: define(compiled, ...given),
    thread: writeModule(`export const machines = ${call}`),
  }
}

export function shop({ kontiki, sqlite }: typeof compiled, step = 1, version = 1) {
  const counter = kontiki.defineMachine({
    version,
    state: () => ({ sum: 0 }),
    commands: { add: (state) => (state.sum += step) },
    queries: { sum: (state) => state.sum },
  })
  return { counter, db: sqlite.defineDatabase({ migrations: ['CREATE TABLE t (n)'] }) }
}
