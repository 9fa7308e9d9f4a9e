// Runs the fast tests, or with --slow the others: files named *.slow.test.ts. Other arguments go to
// vitest: `npm test -- packages/kontiki/test/raft` runs a part. Prints the failed tests first, then
// their details, and the counts alone on the last line. It builds only if the chosen tests need it.
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { helpIfAsked } from './help.mjs'

helpIfAsked(import.meta.url)

const isTerminal = process.stdout.isTTY === true
if (!isTerminal) {
  // vitest reads these variables when it is loaded, and so do its workers.
  process.env.NO_COLOR = '1'
  delete process.env.FORCE_COLOR
}
const { DefaultReporter, parseCLI, startVitest } = await import('vitest/node')
await import('../test/harness/typescript.mjs')
const { needsBuild } = await import('./needs-build.ts')

const root = dirname(import.meta.dirname)
let passed = 0
let failed = 0
let skipped = 0

/** Runs a script, and ends this process if it fails. */
function runScript(name, ...args) {
  const command = [join(root, 'scripts', name), ...args]
  if (spawnSync(process.execPath, command, { stdio: 'inherit' }).status !== 0) process.exit(1)
}

/** Builds if the build is out of date, and returns whether it was. */
function updateBuild() {
  const stamp = join(root, 'course/dist/.built')
  const builtAt = () => statSync(stamp, { throwIfNoEntry: false })?.mtimeMs
  const before = builtAt()
  runScript('ready.mjs')
  return builtAt() !== before
}

let hasSkippedBuild = false
let hasStartedProgram = false

class Reporter extends DefaultReporter {
  constructor() {
    super({ isTTY: isTerminal })
  }

  onTestRunStart(files) {
    hasSkippedBuild = !files.some(({ moduleId }) => needsBuild(moduleId))
    // The sources import the generated codec.
    if (hasSkippedBuild) runScript('build.mjs', '--generate')
    else updateBuild()
    super.onTestRunStart(files)
  }

  /** Without a terminal, shows only slow files: a line if the file has passed, else its tests. */
  printTestModule(module) {
    if (isTerminal || (slow && !module.ok())) super.printTestModule(module)
    else if (slow) this.log(`${module.state()}: ${relative(root, module.moduleId)}`)
    // An interrupted run never reaches its report.
    for (const test of slow ? module.children.allTests('failed') : []) {
      for (const { message, stack = '', diff = '', cause } of test.result().errors) {
        // The stack of a timeout lacks its message.
        if (!stack.includes(message)) this.log(message)
        this.log(`${stack}\n${diff}`)
        if (cause?.stack !== undefined) this.log(`Caused by: ${cause.stack}`)
      }
    }
  }

  onTestRunEnd(modules, unhandledErrors, reason) {
    hasStartedProgram = modules.some((module) => module.meta().hasStartedProgram)
    this.log()
    for (const module of modules) {
      const tests = [...module.children.allTests()]
      const failedTests = tests.filter((test) => test.result().state === 'failed')
      passed += tests.filter((test) => test.result().state === 'passed').length
      for (const test of failedTests) this.#fail(module, test.fullName, test.result().errors)
      // A test that a filter has left out has no note, and does not count.
      for (const test of tests.filter((one) => one.result().state === 'skipped')) {
        const { note } = test.result()
        if (note === undefined && options.testNamePattern !== undefined) continue
        skipped += 1
        this.log(`skipped: ${test.fullName}${note === undefined ? '' : ` (${note})`}`)
      }
      // If a file cannot be loaded or a hook fails, some tests have not run.
      const suites = [module, ...module.children.allSuites()]
      for (const suite of suites.filter((one) => one.errors().length > 0)) {
        this.#fail(module, suite.fullName ?? 'the file', suite.errors())
      }
    }
    for (const error of unhandledErrors) this.#fail(null, 'outside of any test', [error])
    for (const test of modules.flatMap((module) => [...module.children.allTests()])) {
      for (const { message } of test.annotations()) this.log(`measured: ${message}`)
    }
    if (!isTerminal) this.#printLongFiles(modules)
    super.onTestRunEnd(modules, unhandledErrors, reason)
  }

  /** Lists the files that took more than five seconds in this run, the longest first. */
  #printLongFiles(modules) {
    const times = modules.map((one) => [one.diagnostic().duration / 1000, one.moduleId])
    const long = times.filter(([seconds]) => seconds > 5).sort(([one], [other]) => other - one)
    if (long.length === 0) return
    this.log('Files above 5 s in this run. The limit for a fast file assumes a core of its own:')
    for (const [seconds, path] of long) {
      this.log(`${seconds.toFixed(0).padStart(5)} s  ${relative(root, path)}`)
    }
  }

  #fail(module, name, errors) {
    failed += 1
    const file = module === null ? '' : `${relative(root, module.moduleId)} > `
    const [{ message = '', stack = '' } = {}] = errors
    const ours = stack.split('\n').filter((line) => !line.includes('node_modules'))
    const place = /\b(?:test|src|scripts)\/[^\s()]+:\d+/.exec(ours.join('\n'))?.[0]
    this.log(`FAIL ${file}${name}`)
    this.log(`     ${message.split('\n', 1)[0]}${place === undefined ? '' : ` (${place})`}`)
  }
}

const slow = process.argv.includes('--slow')
const words = process.argv.slice(2).filter((word) => word !== '--slow')
const { filter, options } = parseCLI(['vitest', 'run', ...words])
// As `exclude`, the patterns would replace vitest's own, which leave out node_modules.
options.cliExclude = options.exclude ?? []
delete options.exclude
if (slow && filter.length === 0) filter.push('.slow.test.ts')
else if (!slow && !filter.some((name) => name.includes('.slow'))) {
  options.cliExclude.push('**/*.slow.test.ts')
}

// The fast tests run much code, but each part only briefly, so V8's inlining costs more time
// than it saves. A larger young generation saves garbage collections. With --slow, tests run with
// V8's defaults, as users' programs do.
const fastFlags = ['--no-turbo-inlining', '--min-semi-space-size=64', '--max-semi-space-size=64']
const overrides = slow ? {} : { test: { execArgv: fastFlags } }

await startVitest('test', filter, { ...options, root, reporters: [new Reporter()] }, overrides)
if (hasSkippedBuild && hasStartedProgram && updateBuild()) {
  console.error('kontiki: a test has started a program of the old build, so the tests run again')
  runScript('test.mjs', ...process.argv.slice(2))
  process.exit(0)
}
console.log(`${passed} passed, ${failed} failed${skipped === 0 ? '' : `, ${skipped} skipped`}`)
process.exit(failed === 0 && passed > 0 ? 0 : 1)
