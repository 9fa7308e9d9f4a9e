/** The ORMs and libSQL's client, which the tests of packages/sqlite install. */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { MissingPeer } from '../peers/line-process.mjs'
import type { Trial } from './trial.ts'

// biome-ignore lint/suspicious/noExplicitAny: the type check runs without these packages
export type Untyped = any

export const ormFolder = join(import.meta.dirname, '../../packages/sqlite/test/orms/node_modules')

export function requirePackage(name: string): void {
  if (existsSync(join(ormFolder, name))) return
  throw new MissingPeer('its package is installed by: npm run test:slow -- orms.slow')
}

export function loadPackage(trial: Trial, name: string): Untyped {
  return createRequire(trial.ormFolder)(name)
}
