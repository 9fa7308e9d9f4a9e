/**
 * `npm run tool -- wine`: the fast tests of the disk, the transport, the links and the course, and
 * two slow tests of `raftserver`, on Node for Windows. Arguments go to Vitest.
 */
import { join } from 'node:path'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { root, temporaryFolder, tool, wine } from './runtimes.ts'

const folder = temporaryFolder()
const { command, env } = wine(folder)
const vitest = [
  ...['--no-warnings', '--conditions=kontiki-source', `Z:${root}/node_modules/vitest/vitest.mjs`],
  ...['run', '--configLoader=native', `--config=Z:${join(import.meta.dirname, 'wine-config.js')}`],
]
const { child, ended } = new Program([...command, ...vitest, ...process.argv.slice(2)], {
  cwd: folder,
  // Rolldown finds its WebAssembly binding among the tools.
  env: { ...env, NODE_PATH: `Z:${tool('.')}`, NO_COLOR: '1' },
  hasGroup: true,
})
child.stdout?.pipe(process.stdout)
child.stderr?.pipe(process.stderr)
process.exitCode = (await ended).status ?? 1
