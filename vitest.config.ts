import { defaultServerConditions } from 'vite'
import { defineConfig } from 'vitest/config'
import { LongestFirst } from './test/harness/longest-first.ts'
import './test/harness/typescript.mjs'

// The condition `module` selects files for bundlers, which Node cannot always load.
const nodeConditions = defaultServerConditions.filter((condition) => condition !== 'module')

export default defineConfig({
  // Imports of other packages lead to their sources, not to the compiled code.
  ssr: { resolve: { conditions: ['kontiki-source', ...nodeConditions] } },
  test: {
    include: ['{test,packages/*/test,course/test}/**/*.test.ts'],
    globalSetup: 'test/harness/whole-run.ts',
    setupFiles: [
      'test/harness/typescript.mjs',
      'test/harness/file-times.setup.ts',
      'test/harness/started-programs.setup.ts',
      'test/harness/one-at-a-time.setup.ts',
      'test/harness/failed-assertions.setup.ts',
    ],
    // Many tests wait for real processes and timeouts, so that two cores have time for four
    // workers.
    maxWorkers: 4,
    sequence: { sequencer: LongestFirst, setupFiles: 'list' },
    // Files share what they import, which saves a third of the time.
    isolate: false,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    // Many tests damage a cluster on purpose. Listeners still get its warnings.
    execArgv: ['--disable-warning=KontikiWarning'],
    testTimeout: 180_000,
    hookTimeout: 180_000,
    allowOnly: false,
    passWithNoTests: false,
  },
})
