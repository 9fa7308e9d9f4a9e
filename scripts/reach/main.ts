/**
 * Prints the share of the functions that the simulator calls, by folder. Run it with Node.js 24:
 *
 *     node scripts/reach/main.ts [--seeds 100] [--from 1] [--programs] [--root BUILD]
 *
 * V8 counts the functions, as it does for c8. It leaves out those inside a function that was never
 * called. `--root` names another checkout that has been built. `--missed FOLDER` lists the
 * functions of a folder that no seed has called.
 */
import { existsSync, readdirSync } from 'node:fs'
import { Session } from 'node:inspector/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '100' },
    from: { type: 'string', default: '1' },
    programs: { type: 'boolean' },
    root: { type: 'string', default: '.' },
    missed: { type: 'string', multiple: true, default: [] },
  },
})
const packages = join(values.root, 'packages')
const urlOf = (...path: string[]): string => pathToFileURL(join(packages, ...path)).href

const adapters = /^(adapters|drizzle|knex|kysely|prisma|session)/

/** Returns the folder of each module, by its URL. Programs and adapters are left out. */
function listModules(): Map<string, string> {
  const modules = new Map<string, string>()
  for (const name of ['kontiki', 'sqlite']) {
    const files = readdirSync(join(packages, name, 'src'), { recursive: true, encoding: 'utf8' })
    for (const file of files.filter((one) => /(?<!-main|\.d)\.ts$/.test(one)).sort()) {
      const folder = name === 'sqlite' ? name : /^[\w-]+(?=[/\\])/.exec(file)?.[0]
      if (folder === undefined || adapters.test(file)) continue
      modules.set(urlOf(name, 'dist', file.replace(/ts$/, 'js')), folder)
      const bundle = urlOf(name, 'dist', folder, 'bundle.js')
      if (existsSync(new URL(bundle))) modules.set(bundle, folder)
    }
  }
  return modules
}

const session = new Session()
session.connect()
await session.post('Profiler.enable')
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false })

const modules = listModules()
// The functions of a module that no seed loads must count too.
for (const url of modules.keys()) await import(url)
const { runWithPrograms, missingDriver } = await import(urlOf('testing/dist/programs/index.js'))
if (missingDriver?.()) console.log(`SQL is left out: ${missingDriver()}`)
const { programs } = values
const overrides = { servers: null, foreign: null, safetyMs: 30_000, faults: null, programs }
for (let seed = Number(values.from); seed < Number(values.from) + Number(values.seeds); seed++) {
  const { failure } = await runWithPrograms(seed, overrides)
  if (failure === null) continue
  console.log(`seed ${seed} failed: ${failure.detail}`)
  process.exitCode = 1
}

const { result } = await session.post('Profiler.takePreciseCoverage')
for (const folder of new Set(modules.values())) {
  let [called, all] = [0, 0]
  for (const { url, functions } of result.filter((one) => modules.get(one.url) === folder)) {
    // The first entry is the module itself. Names in brackets are the initializers of classes.
    const own = functions.slice(1).filter(({ functionName }) => !functionName.startsWith('<'))
    const missed = own.filter(({ ranges }) => ranges[0]?.count === 0)
    all += own.length
    called += own.length - missed.length
    if (missed.length === 0 || !values.missed.includes(folder)) continue
    const names = missed.map(({ functionName }) => functionName || '(anonymous)')
    console.log(`  ${url.split('/').at(-1)}: ${names.join(', ')}`)
  }
  const percent = ((100 * called) / all).toFixed(1)
  if (all > 0) console.log(`${folder.padEnd(14)} ${percent.padStart(5)} %  ${called} of ${all}`)
}
