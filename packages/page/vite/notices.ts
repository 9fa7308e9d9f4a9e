/** Writes the licences of all bundled packages. Vite's `build.license` omits those of a worker. */
import { readFileSync } from 'node:fs'
import type { Plugin } from 'vite'

const texts = new Set<string>()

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
