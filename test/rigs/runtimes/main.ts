/** `npm run tool -- runtimes`: the same short checks of the packed files, on each runtime. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { type Ended, freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import type { CheckName } from './checks.ts'
import { addDriver, npm, type Runtime, root, runtimes, temporaryFolder } from './runtimes.ts'

const allChecks: CheckName[] = [
  'readme',
  'cluster',
  'workers',
  'thread',
  'sqlite',
  'backup',
  'course',
]
const allRuntimes = Object.keys(runtimes)
const checkMsMax = 120_000

/** The exit status that `.ci/run` reports as skipped. */
const skippedStatus = 77

const given = process.argv.slice(2)
if (!given.every((name) => [...allRuntimes, ...allChecks].includes(name))) {
  console.error(`usage: npm run tool -- runtimes [RUNTIME...] [CHECK...]
  runtimes: ${allRuntimes.join(' ')} (default: all but present)
  checks:   ${allChecks.join(' ')} (default: all)`)
  process.exit(given.includes('--help') ? 0 : 2)
}

function chosen(all: readonly string[]): string[] {
  const named = all.filter((name) => given.includes(name))
  return named.length > 0 ? named : all.filter((name) => name !== 'present')
}

const checks = chosen(allChecks)
const folder = temporaryFolder()
const counts = { ok: 0, FAILED: 0, skipped: 0 }
type Result = keyof typeof counts

function run({ command, env }: Runtime, cwd: string, ...args: string[]): Promise<Ended> {
  fs.mkdirSync(cwd, { recursive: true })
  const options = { cwd, env: { ...env, NO_COLOR: '1', FORCE_COLOR: undefined }, hasGroup: true }
  return new Program([...command, ...args], options).end(checkMsMax)
}

/** Installs Kontiki and the checks. Returns the runtime's own version, and that of its Node API. */
async function prepare(runtime: Runtime, project: string, packed: string): Promise<string[]> {
  const version =
    'const { bun, deno, node } = process.versions; console.log(bun ?? deno ?? node, node)'
  fs.writeFileSync(join(project, 'version.js'), version)
  fs.writeFileSync(join(project, 'package.json'), '{ "name": "app", "type": "module" }')
  fs.copyFileSync(packed, join(project, 'kontiki.tgz'))
  for (const name of ['checks.js', 'instance.js']) {
    fs.copyFileSync(join(import.meta.dirname, name), join(project, name))
  }
  if (runtime.install === undefined) npm(project, 'install --prefer-offline ./kontiki.tgz')
  else runtime.install()
  const { stdout, stderr } = await run(runtime, project, 'version.js')
  const versions = /^(\d\S+) (\d+)\./m.exec(stdout)
  if (versions === null) throw new Error(`it does not start: ${stdout}${stderr}`)
  return versions.slice(1)
}

async function check(runtime: Runtime, cwd: string, name: string): Promise<Result> {
  const ports = (await freePorts(3)).map(String)
  const { status, stdout, stderr } = await run(runtime, cwd, '../checks.js', name, ...ports)
  if (status === 0 && stdout.includes('the check has passed')) return 'ok'
  const how = status === null ? 'did not end' : 'has failed'
  console.error(`the check ${name} ${how}:\n${(stdout + stderr).slice(-3000)}`)
  return 'FAILED'
}

async function rowOf(name: string, packed: string): Promise<[string, Result[]]> {
  // Many paths on Windows and macOS have a space.
  const project = join(folder, `on ${name}`)
  fs.mkdirSync(project)
  let runtime: Runtime | undefined
  try {
    runtime = runtimes[name]?.(project) as Runtime
    const [version = '', major] = await prepare(runtime, project, packed)
    const results: Result[] = []
    for (const one of checks) {
      const canRun = one !== 'sqlite' || (await addDriver(project, Number(major)))
      results.push(canRun ? await check(runtime, join(project, one), one) : 'skipped')
    }
    return [version, results]
  } catch (error) {
    console.error(`${name}: ${(error as Error).message}`)
    return ['-', checks.map(() => (runtime === undefined ? 'skipped' : 'FAILED'))]
  }
}

function print(...cells: string[]): void {
  console.log(
    cells
      .map((cell) => cell.padEnd(9))
      .join('')
      .trimEnd(),
  )
}

const [packed = ''] = npm(root, `run -s pack -- --pack-destination "${folder}"`).split('\n')
print('runtime', 'version', ...checks)
for (const name of chosen(allRuntimes)) {
  const [version, results] = await rowOf(name, join(folder, packed))
  for (const result of results) counts[result] += 1
  print(name, version, ...results)
}
console.log(`${counts.ok} passed, ${counts.FAILED} failed, ${counts.skipped} skipped`)
if (counts.FAILED > 0) process.exitCode = 1
else if (counts.skipped > 0) process.exitCode = skippedStatus
