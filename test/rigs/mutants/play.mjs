// Runs the scenarios of test/scenarios on the compiled code of a copy until one fails, and prints
// that one as a line of JSON. This is the check of test/scenarios.test.ts without a test runner.

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const [root] = process.argv.slice(2)
const module = pathToFileURL(join(root, 'packages/testing/dist/sim/scenario/index.js')).href
const { parseScenario, runScenario } = await import(module)
const alpo = pathToFileURL(join(root, 'course/dist/alpo-sim/index.js')).href
const { addAlpo } = await import(alpo)
addAlpo()

const directory = join(root, 'test/scenarios')
/** Returns why the scenario fails, or null if its result is as recorded. */
function problemOf(file) {
  const text = readFileSync(join(directory, file), 'utf8')
  try {
    const result = runScenario(parseScenario(text, `test/scenarios/${file}`))
    if (result.failure !== null) return result.failure.message
    return result.text === text ? null : 'it does not go as recorded'
  } catch (error) {
    return String(error)
  }
}

let found = null
for (const file of readdirSync(directory).filter((name) => name.endsWith('.txt'))) {
  const detail = problemOf(file)
  if (detail === null) continue
  found = { broken: `the scenario ${file.replace(/\.txt$/, '')}`, detail }
  break
}
process.stdout.write(`${JSON.stringify({ found })}\n`)
