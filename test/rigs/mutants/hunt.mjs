// Runs seeds of the simulator until one fails, and prints the failure as one line of JSON. It is a
// child process of run.mjs, so that each mutant is loaded separately and can be stopped.

import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const [root, text] = process.argv.slice(2)
const { overrides, seeds } = JSON.parse(text)
const load = (path) => import(pathToFileURL(join(root, 'packages/testing/dist', path)).href)
const run =
  overrides.programs || overrides.replica
    ? (await load('programs/index.js')).runWithPrograms
    : (await load('sim/run.js')).runSeed

let found = null
for (const seed of seeds) {
  const { failure } = await run(seed, overrides)
  if (failure === null) continue
  found = { seed, broken: failure.broken, detail: failure.detail }
  break
}
process.stdout.write(`${JSON.stringify({ found })}\n`)
