// Searches for a short scenario that fails with the mutant, and writes it to scenario.txt in the
// copy. Then runs it on both versions: it must fail on the copy and pass on the original code.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const [copy, root, text] = process.argv.slice(2)
const { seed, servers, foreign } = JSON.parse(text)
const load = (folder, path) =>
  import(pathToFileURL(join(folder, 'packages/testing/dist', path)).href)

const { hunt, defaultHunt, writeScenario } = await load(copy, 'sim/shrink/index.js')
const broken = hunt(seed, { ...defaultHunt, servers, foreign })
if (broken === null) {
  console.log('no short scenario fails: the mistake has no effect without a disk')
  process.exit(0)
}
const scenario = writeScenario(broken)
const file = join(copy, 'scenario.txt')
writeFileSync(file, scenario)
console.log(`\n${scenario}`)
console.log(`${scenario.split('\n').length - 1} lines, in ${file}`)
for (const [name, folder] of [
  ['the copy', copy],
  ['the code as it is', root],
]) {
  const { parseScenario, runScenario } = await load(folder, 'sim/scenario/index.js')
  const { failure } = runScenario(parseScenario(scenario, 'scenario.txt'))
  console.log(`on ${name} it ${failure === null ? 'passes' : `fails: ${failure.message}`}`)
}
