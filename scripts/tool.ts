/** `npm run tool -- NAME [ARGUMENTS]` runs a test rig or another tool for contributors. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const tools = new Map<string, readonly [program: string, purpose: string]>([
  ['mutants', ['test/rigs/mutants/run.mjs', 'checks that the tests catch deliberate mistakes']],
  ['fuzz', ['test/rigs/fuzz.mjs', 'sends malformed input to all code that reads input']],
  ['flood', ['test/rigs/flood.mjs', 'floods a cluster with connections, frames or requests']],
  ['unauthenticated', ['test/rigs/unauthenticated.mjs', 'attacks a cluster without its keys']],
  ['judge', ['test/rigs/judge.mjs', "runs etcd's own tests against Kontiki"]],
  ['sqlite', ['test/rigs/sqlite/main.js', 'runs long tests of SQL, or compiles its driver']],
  ['replace-cluster', ['test/rigs/replace-cluster.mjs', 'replaces all members under load']],
  ['rolling-upgrade', ['test/rigs/rolling-upgrade.mjs', 'upgrades the last release under load']],
  ['kubernetes', ['test/rigs/kubernetes/main.js', "runs Kubernetes' control plane on Kontiki"]],
  ['pods', ['test/rigs/pods/main.js', 'tests the images and manifests under Kubernetes']],
  ['runtimes', ['test/rigs/runtimes/main.js', 'checks the packed files on each runtime']],
  ['wine', ['test/rigs/runtimes/wine-tests.js', 'runs some tests on Node for Windows']],
  ['repeat-tests', ['test/rigs/repeat-tests.mjs', 'checks whether the tests pass every time']],
  ['lint-changed', ['scripts/lint-changed.js', 'lints the files that differ from main']],
  ['bundle-release', ['scripts/bundle-release.mjs', 'records a release for the upgrade tests']],
])

const usage = [
  'usage: npm run tool -- NAME [ARGUMENTS]',
  ...[...tools].map(([name, [, purpose]]) => `  ${name.padEnd(17)}${purpose}`),
].join('\n')

const [name = '--help'] = process.argv.slice(2)
const [program] = tools.get(name) ?? []
if (program !== undefined) {
  const path = join(import.meta.dirname, '..', program)
  // The tool sees its arguments as if Node had started it directly.
  process.argv.splice(1, 2, path)
  await import(pathToFileURL(path).href)
} else if (name === '--help') console.log(usage)
else {
  console.error(`there is no tool ${name}\n${usage}`)
  process.exitCode = 2
}
