/** Writes modules for the setting `thread`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { onTestFinished } from 'vitest'
import { directory, kontiki, library, storeApi } from '../../../../test/harness/built-stores.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'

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

/** Blocks the thread of a store's member. Resolves with the function that lets it continue. */
export async function freezeThread(store: object): Promise<() => void> {
  const flag = new Int32Array(new SharedArrayBuffer(4))
  const block = '(_, flag) => Atomics.wait(flag, 0, Atomics.store(flag, 0, 1))'
  const module = `data:text/javascript,export const extend = ${block}`
  const blocking = storeApi.memberOf(store)?.extend?.(module, flag)
  blocking?.catch(() => {})
  await waitFor('the blocked thread', () => Atomics.load(flag, 0) === 1)
  const thaw = (): void => {
    Atomics.store(flag, 0, 0)
    Atomics.notify(flag, 0)
  }
  onTestFinished(thaw)
  return thaw
}
