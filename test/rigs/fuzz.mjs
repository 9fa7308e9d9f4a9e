// Sends mutated input to everything that reads input: network ports, admin requests, data
// directories. Prints each finding with the command that reproduces it. The exit status is 1 if
// there is one.
//
//   npm run tool -- fuzz --seconds 600
//
// Options: --seconds N (60), --seed S, --only TARGET, --inputs N (instead of a time: this many
// inputs for the slowest target, and more for the others), --input N (only this one).
import { randomInt } from 'node:crypto'
import { parseArgs } from 'node:util'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { onFailedAssertion } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'
import { helpIfAsked } from '../../scripts/help.mjs'
import { frames, messages } from './fuzz/decoders.mjs'
import { etcd } from './fuzz/etcd.mjs'
import { directories } from './fuzz/files.mjs'
import { grpc } from './fuzz/grpc.mjs'
import * as mutators from './fuzz/inputs.mjs'
import { closePorts, locks, ports } from './fuzz/ports.mjs'
import { admin, clients, course, peers } from './fuzz/servers.mjs'

helpIfAsked(import.meta.url)

/**
 * Each function is called with a random number generator, the number of the input, and the seed.
 * The second value is the number of its inputs that take about as long as one of the slowest
 * target.
 */
const targets = {
  messages: [messages, 50],
  frames: [frames, 50],
  clients: [clients, 3],
  admin: [admin, 2],
  peers: [peers, 1],
  course: [course, 2],
  directories: [directories, 20],
  grpc: [grpc, 20],
  etcd: [etcd, 1],
  libsql: [libsql, 1],
  ports: [ports, 1],
  locks: [locks, 2],
}

async function libsql(random) {
  await (await import('./fuzz/libsql.js')).libsql(random, mutators)
}

/** An input that takes longer than this hangs. */
const hangMs = 20_000
const heapMebiMax = 512
const findingsMax = 5
/** Time until the next target has its turn. */
const sliceMs = 200

function isOver({ input, inputs, seconds }, name, number, began) {
  if (input !== null) return number > input
  if (inputs !== null) return number >= inputs * targets[name][1]
  return performance.now() - began > seconds * 1000
}

/** Runs the targets, in a separate thread that can be stopped if it hangs. */
async function work({ options, current }) {
  const began = performance.now()
  // A server may answer a failed assertion like bad input, but no input may reach one.
  onFailedAssertion(({ stack }) => {
    const [target, number] = current
    parentPort.postMessage({ name: Object.keys(targets)[target], number, problem: stack })
  })
  const names = Object.keys(targets).filter(
    (name) => options.only === null || name === options.only,
  )
  const next = new Map(names.map((name) => [name, options.input ?? 0]))
  const isDone = (name) => isOver(options, name, next.get(name), began)
  while (!names.every(isDone)) {
    for (const name of names) {
      const sliceEnds = performance.now() + sliceMs
      while (!isDone(name) && performance.now() < sliceEnds) {
        const number = next.get(name)
        next.set(name, number + 1)
        current[0] = Object.keys(targets).indexOf(name)
        current[1] = number
        try {
          await targets[name][0](
            new Random(`${options.seed}/${name}/${number}`),
            number,
            options.seed,
          )
        } catch (error) {
          parentPort.postMessage({ name, number, problem: String(error?.stack ?? error) })
        }
      }
    }
  }
  await closePorts()
  parentPort.postMessage({ counts: [...next] })
}

function parse() {
  const text = { type: 'string' }
  const names = ['seconds', 'seed', 'only', 'inputs', 'input']
  const given = parseArgs({ options: Object.fromEntries(names.map((name) => [name, text])) }).values
  if (given.only !== undefined && targets[given.only] === undefined) {
    throw new Error(`--only must be one of ${Object.keys(targets).join(', ')}`)
  }
  const number = (name) => {
    const value = given[name] === undefined ? null : Number(given[name])
    if (value === null || (value >= 0 && Number.isFinite(value))) return value
    throw new Error(`--${name} must be a number from 0 up`)
  }
  const { only = null, seed = String(randomInt(2 ** 32)) } = given
  return {
    seconds: number('seconds') ?? 60,
    inputs: number('inputs'),
    input: number('input'),
    only,
    seed,
  }
}

/** Starts the worker, and resolves to the number of findings. */
function fuzz(options) {
  const current = new Float64Array(new SharedArrayBuffer(16))
  const resourceLimits = { maxOldGenerationSizeMb: heapMebiMax }
  const seen = new Set()
  const report = (name, number, problem) => {
    const kind = `${name} ${problem
      .split('\n', 1)[0]
      .replace(/"[^"]*"|\d+/g, '#')
      .slice(0, 80)}`
    if (seen.has(kind)) return
    seen.add(kind)
    console.log(`FOUND in ${name}: ${problem.slice(0, 3000)}`)
    const selection = `--only ${name} --seed '${options.seed}' --input ${number}`
    console.log(`  npm run tool -- fuzz ${selection}\n`)
  }
  const reportCurrent = (problem) => {
    report(Object.keys(targets)[current[0]], current[1], problem)
  }
  return new Promise((resolve) => {
    const worker = new Worker(new URL(import.meta.url), {
      workerData: { options, current },
      resourceLimits,
    })
    let before = ''
    const watch = setInterval(() => {
      const now = current.join()
      if (now === before) {
        reportCurrent(`no result after ${hangMs / 1000} s`)
        void worker.terminate()
      }
      before = now
    }, hangMs)
    worker.on('message', ({ name, number, problem, counts }) => {
      if (counts === undefined) report(name, number, problem)
      else console.log(counts.map(([target, count]) => `${target} ${count}`).join(', '))
      if (seen.size >= findingsMax) void worker.terminate()
    })
    worker.on('error', (error) => reportCurrent(String(error?.stack ?? error)))
    worker.on('exit', () => {
      clearInterval(watch)
      resolve(seen.size)
    })
  })
}

if (isMainThread) {
  try {
    const options = parse()
    console.log(`seed ${options.seed}`)
    if ((options.only ?? 'libsql') === 'libsql') {
      await (await import('./sqlite/driver.js')).provideDriver()
    }
    const findings = await fuzz(options)
    console.log(findings === 0 ? 'nothing found' : `${findings} findings`)
    process.exitCode = findings === 0 ? 0 : 1
  } catch (error) {
    console.error(`fuzz: ${error.message}`)
    process.exitCode = 2
  }
} else await work(workerData)
