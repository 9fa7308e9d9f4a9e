/** Runs the given seeds on the copy in the current folder, and prints each before it begins. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beginCoverage } from './probes.ts'

const programs = pathToFileURL(resolve('packages/testing/dist/programs/index.js'))
const { runWithPrograms } = await import(programs.href)
const overrides = { servers: null, foreign: null, safetyMs: 30_000, faults: null }

for (const seed of process.argv.slice(2).map(Number)) {
  console.log(`seed ${seed}`)
  const record = beginCoverage()
  const { failure } = await runWithPrograms(seed, overrides)
  record(seed)
  if (failure !== null) process.exit(1)
}
process.exit(0)
