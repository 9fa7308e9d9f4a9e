/** Writes the licences of all bundled packages. Vite's `build.license` omits those of a worker. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { Plugin } from 'vite'

/** The bundlers insert a few functions of their own, but none of their dependencies. */
function noticeOfBundler(name: string, file: string): string {
  const manifest = createRequire(import.meta.url).resolve(`${name}/package.json`)
  const [own] = readFileSync(join(manifest, '..', file), 'utf8').split('\n# Licenses of bundled')
  return `## ${name}\n\n${own}`
}

const texts = new Set([
  noticeOfBundler('rolldown', 'LICENSE'),
  noticeOfBundler('vite', 'LICENSE.md'),
])

/** Vite bundles the worker first, so the page's build writes the notices of both. */
export const notices = (bundle: 'page' | 'worker'): Plugin => ({
  name: 'kontiki-notices',
  generateBundle() {
    for (const id of this.getModuleIds()) {
      const [folder, name] = /^[^\0]*\/node_modules\/((@[^/]+\/)?[^/]+)/.exec(id) ?? []
      if (folder !== undefined) texts.add(`## ${name}\n\n${readFileSync(`${folder}/LICENSE`)}`)
    }
    const source = [...texts].sort().join('\n')
    if (bundle === 'page') this.emitFile({ type: 'asset', fileName: 'NOTICES.txt', source })
  },
})
