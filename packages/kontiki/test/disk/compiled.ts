/**
 * Compiles the folders that a child process needs from the current sources: Node 20 does not run
 * TypeScript, and dist/ may be older.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { transformSync } from 'rolldown/utils'

const root = fileURLToPath(new URL('../../src', import.meta.url))
const folders = ['base', 'consensus/raft', 'consensus/ports', 'consensus/storage', 'cluster/disk']

export interface Compiled {
  /**
   * Writes a script next to the folders, from which it can import './cluster/disk/index.js'.
   */
  script(name: string, text: string): string
  remove(): void
}

export function compile(): Compiled {
  const out = mkdtempSync(join(tmpdir(), 'kontiki-compiled-'))
  writeFileSync(join(out, 'package.json'), '{ "type": "module" }')
  for (const folder of folders) {
    mkdirSync(join(out, folder), { recursive: true })
    for (const name of readdirSync(join(root, folder))) {
      if (!name.endsWith('.ts')) continue
      const { code } = transformSync(name, readFileSync(join(root, folder, name), 'utf8'), {
        typescript: { rewriteImportExtensions: true },
        tsconfig: false,
      })
      writeFileSync(join(out, folder, name.replace(/\.ts$/, '.js')), code)
    }
  }
  return {
    script: (name, text) => {
      const path = join(out, name)
      writeFileSync(path, text)
      return path
    },
    remove: () => rmSync(out, { recursive: true, force: true }),
  }
}
