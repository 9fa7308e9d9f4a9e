// Runs etcd's own tests against Kontiki, and shows the result of Debian's etcd beside it. The tests
// are in packages of Debian. A test that etcd passes must pass on Kontiki too, unless
// test/rigs/judge/tests.mjs lists it with a reason. Otherwise the exit status is 1.
//
//   npm run tool -- judge                    all tests of the services that Kontiki has
//   npm run tool -- judge Watch '^TestKV'    those whose names match a pattern
//
// Options: --quick (a selection, for CI), --all (also the tests that are left out), --on etcd (runs
// Debian's etcd and records its results), --jobs N (2), --if-installed (without the packages, ends
// with status 0).
import { spawn, spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { helpIfAsked } from '../../scripts/help.mjs'
import {
  differences,
  leftOut,
  needIdleMachine,
  ofSecurity,
  ofVersion,
  quick,
  suites,
} from './judge/tests.mjs'

helpIfAsked(import.meta.url)

const root = join(import.meta.dirname, '../..')
const built = join(root, 'dist/judge')
/** Our files, by their paths in etcd's source. */
const harness = {
  'integration/cluster.go': join(root, 'test/rigs/judge/cluster.go'),
  'integration/leaders_test.go': join(root, 'test/rigs/judge/leader-changes.go'),
  'tests/e2e/server_version_test.go': join(root, 'test/rigs/judge/server-version.go'),
}
const recordPath = join(root, 'test/rigs/judge/etcd.json')
const goPath = '/usr/share/gocode'
const etcdSource = join(goPath, 'src', 'go.etcd.io', 'etcd')

/** What the judge needs, and the packages of Debian that contain it. */
const needed = {
  '/usr/bin/go': 'golang-go',
  [join(etcdSource, 'integration')]: 'golang-etcd-server-dev',
  '/usr/bin/etcd': 'etcd-server',
  '/usr/bin/etcdctl': 'etcd-client',
}

const servers = { kontiki: join(root, 'bin/etcd.js'), etcd: '/usr/bin/etcd' }

/** Tests that run at the same time have different ports. The programs of etcd's tests use 20000. */
const firstPort = 21_000
const portsOfLane = 1000

/** The slowest test takes a minute, and several on a busy machine. */
const testTimeoutMs = 480_000

function options() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      quick: { type: 'boolean', default: false },
      all: { type: 'boolean', default: false },
      on: { type: 'string', default: 'kontiki' },
      jobs: { type: 'string', default: '2' },
      'if-installed': { type: 'boolean', default: false },
    },
  })
  if (servers[values.on] === undefined) throw new Error('--on must be kontiki or etcd')
  return { ...values, patterns: positionals.map((text) => new RegExp(text)) }
}

function requirePackages(isOptional) {
  const missing = Object.keys(needed).filter((path) => !existsSync(path))
  if (missing.length === 0) return
  const names = missing.map((path) => needed[path]).join(' ')
  console.log(`judge: needs packages of Debian: apt-get install --no-install-recommends ${names}`)
  process.exit(isOptional ? 0 : 1)
}

/** Compiles a suite, unless that has been done. Later times take seconds, since Go has a cache. */
function compile(name) {
  const program = join(built, `${name}.test`)
  const modified = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
  if (modified(program) > Math.max(...Object.values(harness).map(modified))) return program
  console.error(`judge: compiling etcd's tests: ${name}`)
  mkdirSync(built, { recursive: true })
  const overlay = join(built, 'overlay.json')
  writeFileSync(overlay, JSON.stringify({ Replace: replacements() }))
  const args = ['test', '-vet=off', '-overlay', overlay, '-c', '-o', program]
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: goPath }
  const { status } = spawnSync('go', [...args, suites[name].package], { env, stdio: 'inherit' })
  if (status !== 0) process.exit(1)
  return program
}

/** Replaces etcd's cluster by ours. Test files that look inside a server are removed. */
function replacements() {
  const folder = join(etcdSource, 'integration')
  const removed = suites.integration.removed.map((name) => [join(folder, name), ''])
  const ours = Object.entries(harness).map(([name, path]) => [join(etcdSource, name), path])
  return Object.fromEntries([...ours, ...removed])
}

function namesIn(program) {
  const { stdout } = spawnSync(program, ['-test.list', '^Test'], { encoding: 'utf8' })
  return stdout.split('\n').filter((name) => name.startsWith('Test'))
}

/** Selects the tests to run. */
function select(suite, program, { patterns, all, quick: isQuick }) {
  return namesIn(program)
    .filter((name) => patterns.length === 0 || patterns.some((pattern) => pattern.test(name)))
    .filter((name) => all || !leftOut.some(({ tests }) => tests.test(name)))
    .filter((name) => !isQuick || quick.includes(name))
    .map((name) => ({ suite, name, program }))
}

/** Prepares the folders that the tests expect, with programs named `etcd` and `etcdctl`. */
function makeFolders(server) {
  const folder = mkdtempSync(join(tmpdir(), 'judge-'))
  for (const name of ['bin', 'data', 'tests/e2e', 'clientv3/integration'])
    mkdirSync(join(folder, name), { recursive: true })
  symlinkSync(servers[server], join(folder, 'bin', 'etcd'))
  symlinkSync('/usr/bin/etcdctl', join(folder, 'bin', 'etcdctl'))
  symlinkSync(join(etcdSource, 'integration'), join(folder, 'integration'))
  return folder
}

function versionOf(server) {
  const { stdout } = spawnSync(server, ['--version'], { encoding: 'utf8' })
  return /^etcd Version: (.*)/.exec(stdout)[1]
}

/** Runs a test in a process of its own, because a test that fails can end the process. */
function run({ suite, name, program }, folder, lane) {
  const { folder: place, args = () => [] } = suites[suite]
  const child = spawn(program, [...args(folder), '-test.v', '-test.run', `^${name}$`], {
    cwd: join(folder, place),
    env: {
      ...process.env,
      TMPDIR: join(folder, 'data'),
      JUDGED_SERVER: join(folder, 'bin', 'etcd'),
      JUDGED_VERSION: ofVersion.test(name) ? versionOf(join(folder, 'bin', 'etcd')) : '',
      JUDGED_PORTS: String(firstPort + lane * portsOfLane),
    },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text) => {
      output += text
    })
  }
  const timer = setTimeout(() => child.kill('SIGKILL'), testTimeoutMs)
  const began = performance.now()
  return new Promise((resolve) => {
    child.on('close', (status) => {
      clearTimeout(timer)
      const wasSkipped = output.includes(`--- SKIP: ${name} `)
      const result = wasSkipped ? 'skipped' : status === 0 ? 'passed' : 'failed'
      resolve({ result, output, seconds: (performance.now() - began) / 1000 })
    })
  })
}

/** Prints why a test failed, and stores its whole output. */
function explain(name, output) {
  const path = join(built, `${name}.log`)
  writeFileSync(path, output)
  const isReason = (line) => /^ .*\.go:\d+: |^panic|^test timed out/.test(line)
  for (const line of output.split('\n').filter(isReason).slice(0, 3)) {
    console.log(`        ${line.trim().slice(0, 200)}`)
  }
  console.log(`        all output: ${relative(root, path)}`)
}

async function judge(tests, { on, jobs }) {
  const folder = makeFolders(on)
  const results = {}
  const waiting = [...tests]
  const work = async (lane) => {
    for (;;) {
      // The tests of a suite with fixed ports run one after the other.
      const at = waiting.findIndex(({ suite }) => lane === 0 || !suites[suite].hasFixedPorts)
      if (at < 0) return
      const [test] = waiting.splice(at, 1)
      const { result, output, seconds } = await run(test, folder, lane)
      // Two suites can have a test of the same name. Both must pass.
      if ((results[test.name] ?? 'passed') === 'passed') results[test.name] = result
      console.log(`${result.padEnd(7)} ${test.name} (${seconds.toFixed(1)} s)`)
      if (result === 'failed') explain(test.name, output)
      else for (const [, line] of output.matchAll(/^result: (.*)/gm)) console.log(`        ${line}`)
    }
  }
  try {
    await Promise.all(Array.from({ length: Number(jobs) }, (_, lane) => work(lane)))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
  return results
}

function counts(results) {
  const count = (wanted) => results.filter((result) => result === wanted).length
  return `${count('passed')} passed, ${count('failed')} failed, ${count('skipped')} skipped`
}

function readRecord() {
  return JSON.parse(readFileSync(recordPath, 'utf8'))
}

function record(results) {
  const version = versionOf(servers.etcd)
  const known = existsSync(recordPath) ? readRecord().results : {}
  const all = Object.entries({ ...known, ...results }).sort(([a], [b]) => (a < b ? -1 : 1))
  const date = new Date().toISOString().slice(0, 10)
  const content = { version, date, results: Object.fromEntries(all) }
  writeFileSync(recordPath, `${JSON.stringify(content, null, 2)}\n`)
}

/** Returns why a test that was run has not passed, if that is known. */
function reasonFor(name, results) {
  const wasSlow = results[name] === 'skipped' && needIdleMachine.includes(name)
  return wasSlow ? 'skips itself on a busy machine' : differences[name]
}

/** Prints the share of the tests without TLS and authentication. Those left out count as failed. */
function printShare(results, recorded) {
  const names = Object.keys(recorded).filter((name) => {
    return recorded[name] === 'passed' && !ofSecurity.test(name)
  })
  const passed = names.filter((name) => results[name] === 'passed').length
  const percent = ((100 * passed) / names.length).toFixed(1)
  console.log(`without TLS and authentication: passed ${passed} of ${names.length} (${percent} %)`)
  console.log("  not counted: the API of etcd 2, and files of tests that look inside etcd's server")
}

/** Prints how many of the tests that etcd passes Kontiki has passed, and why not the others. */
function summarize(suite, results, recorded) {
  const names = namesIn(compile(suite)).filter((name) => recorded[name] === 'passed')
  const missing = names.filter((name) => results[name] !== 'passed')
  const whyLeftOut = (name) => leftOut.find(({ tests }) => tests.test(name))?.why
  const listed = missing.filter((name) => name in results || whyLeftOut(name) !== undefined)
  const others = missing.length - listed.length
  const share = `${names.length - missing.length} of the ${names.length} tests that etcd passes`
  console.log(`${suite}: passed ${share}${others > 0 ? `; ${others} were not selected` : ''}`)
  for (const name of listed) {
    const why = reasonFor(name, results) ?? whyLeftOut(name) ?? 'no known reason'
    console.log(`  ${results[name] ?? 'left out'} ${name}: ${why}`)
  }
}

/** Compares the results with those of etcd. Returns whether Kontiki passes what it should. */
function compare(results, { patterns, quick: isQuick }) {
  const { version, date, results: recorded } = readRecord()
  const names = Object.keys(results)
  const isExpected = (name) =>
    (recorded[name] ?? 'passed') === 'passed' && !reasonFor(name, results)
  const worse = names.filter((name) => results[name] !== 'passed' && isExpected(name))
  const better = names.filter((name) => results[name] === 'passed' && name in differences)
  for (const suite of Object.keys(suites)) summarize(suite, results, recorded)
  if (patterns.length === 0 && !isQuick) printShare(results, recorded)
  for (const name of names.filter((one) => !(one in recorded))) {
    console.log(`${name} has no result of etcd: record it with --on etcd`)
  }
  console.log(`Kontiki: ${counts(Object.values(results))}`)
  console.log(`etcd ${version}: ${counts(names.map((name) => recorded[name]))} (run on ${date})`)
  for (const name of worse) console.log(`FAIL ${name}: passes on etcd`)
  for (const name of better) console.log(`${name} passes now: remove it from the differences`)
  return worse.length === 0
}

const given = options()
requirePackages(given['if-installed'])
const tests = Object.keys(suites).flatMap((suite) => select(suite, compile(suite), given))
if (tests.length === 0) {
  console.error('judge: no test has such a name; --all includes those that are left out')
  process.exit(2)
}
const results = await judge(tests, given)
if (given.on === 'etcd') {
  record(results)
  console.log(`etcd: ${counts(Object.values(results))}`)
} else {
  process.exitCode = compare(results, given) ? 0 : 1
}
