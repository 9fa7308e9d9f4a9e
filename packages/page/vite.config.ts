/**
 * Builds the page: the interface, the simulator in a worker, and the mistakes of "Break a rule".
 */
import { defaultClientConditions, defineConfig } from 'vite'
import { notices } from './vite/notices.ts'
import { fromRepository } from './vite/repository.ts'

export default defineConfig({
  root: import.meta.dirname,
  // The page works from any folder of any web server.
  base: './',
  plugins: [fromRepository(), notices('page')],
  // Imports of other packages lead to their sources, which the mistakes change.
  resolve: { conditions: ['kontiki-source', ...defaultClientConditions] },
  oxc: { jsx: { runtime: 'automatic', importSource: 'preact' } },
  worker: { format: 'es', plugins: () => [fromRepository(), notices('worker')] },
  build: { outDir: 'dist/site', target: 'es2023', assetsInlineLimit: 0, modulePreload: false },
  // course/lecture.md has links to this address.
  server: { host: '127.0.0.1', port: 5173 },
})
