/** Benchmark of the linearizability checker with the recorded histories of its tests. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import {
  casRegisterModel,
  check,
  keyValueModel,
  parseJepsen,
  parseKvLines,
} from '@kontiki/testing/linearizability'

const directory = fileURLToPath(
  new URL('../packages/testing/test/linearizability/histories/', import.meta.url),
)

export const about = 'time to check the small recorded histories of the tests, a hundred times each'

const times = 100

/** One round is enough: the benchmark has the CPU to itself, and measures only CPU time. */
export const roundsMax = 1

export async function run() {
  const rows = []
  for (const [kind, files] of Object.entries(histories())) {
    let [operations, verdicts] = [0, 0]
    let slowest = { ms: 0, name: '' }
    const began = process.cpuUsage()
    for (const { name, model, history } of files) {
      const start = performance.now()
      for (let i = 0; i < times; i++) {
        const { verdict } = check(model, history)
        if (verdict === 'unknown') throw new Error(`${name} has no verdict`)
        verdicts++
      }
      operations += history.operations.length * times
      const ms = (performance.now() - start) / times
      if (ms > slowest.ms) slowest = { ms, name }
    }
    const { user, system } = process.cpuUsage(began)
    const cpuSeconds = (user + system) / 1e6
    rows.push({ what: `check ${kind}`, unit: 'operations/CPU s', value: operations / cpuSeconds })
    rows.push({
      what: `check ${kind}: a history`,
      unit: 'CPU ms',
      value: (cpuSeconds * 1000) / verdicts,
    })
    rows.push({ what: `check ${kind}: the slowest`, unit: 'ms', value: slowest.ms, ...slowest })
  }
  return rows
}

function histories() {
  return {
    registers: read('.jepsen.log', casRegisterModel, parseJepsen),
    'key-value': read('.kv.txt', keyValueModel, parseKvLines),
  }
}

function read(end, model, parse) {
  const names = readdirSync(directory).filter((name) => name.endsWith(end))
  return names.sort().map((name) => {
    return { name, model, history: parse(readFileSync(join(directory, name), 'utf8')) }
  })
}
