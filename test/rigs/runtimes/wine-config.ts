/**
 * Configures Vitest under Wine. Rolldown's native binding does not load under Wine 8, and its
 * WebAssembly binding cannot read the paths of Windows. So Node resolves imports and strips types.
 */
import { existsSync, readFileSync } from 'node:fs'
import Module, { createRequire, isBuiltin } from 'node:module'
import { dirname, join, resolve } from 'node:path'
import type { ViteUserConfig } from 'vitest/config'

const root = join(import.meta.dirname, '../../..')
// The types of Node 20 lack this function.
const { stripTypeScriptTypes } = Module as unknown as { stripTypeScriptTypes(code: string): string }

function manifestIn(folder: string): { name: string; workspaces: string[] } {
  return JSON.parse(readFileSync(join(root, folder, 'package.json'), 'utf8'))
}

/** Wine shows the links in node_modules as folders, so each workspace resolves its own name. */
const workspaces = manifestIn('.').workspaces.map((folder) => ({ folder, ...manifestIn(folder) }))

function pathOf(id: string, importer: string): string {
  if (/^(\.|\w:)/.test(id)) return resolve(dirname(importer), id)
  if (id.startsWith('/')) return join(root, id)
  const folder = workspaces.find(({ name }) => `${id}/`.startsWith(`${name}/`))?.folder ?? '.'
  // Vitest refuses to be loaded from its CommonJS entry.
  if (id === 'vitest') return join(root, 'node_modules/vitest/dist/index.js')
  return createRequire(join(root, folder, 'package.json')).resolve(id)
}

function resolveId(id: string, importer: string = root): string | null {
  if (isBuiltin(id)) return null
  const path = pathOf(id.replace(/^(\/@fs\/|file:\/\/\/)/, ''), importer)
  return existsSync(path) ? path.replaceAll('\\', '/') : null
}

function transform(code: string, id: string): { code: string; map: null } | null {
  return id.endsWith('.ts') ? { code: stripTypeScriptTypes(code), map: null } : null
}

export default {
  root,
  oxc: false,
  plugins: [{ name: 'resolved and stripped by Node', enforce: 'pre', resolveId, transform }],
  test: {
    include: [
      // The name of a fast file has no further dot.
      '{packages/kontiki/test/{disk,transport,worker-link},course/test}/**/+([^.]).test.ts',
      'course/test/programs/raftserver.slow.test.ts',
      'course/test/programs/raftserver-foreign.slow.test.ts',
    ],
    maxWorkers: 2,
    isolate: false,
    server: { deps: { external: [/\/dist\//] } },
    execArgv: ['--no-warnings'],
    testTimeout: 90_000,
    hookTimeout: 90_000,
  },
} satisfies ViteUserConfig
