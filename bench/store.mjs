/**
 * Benchmark of the store's state machine alone: a million keys (or `KONTIKI_BENCH_KEYS`), their
 * history, and the memory per key.
 */
import {
  defaultRange,
  encodeStoreRequest,
  keysWithPrefix,
  StoreMachine,
} from 'kontiki/internal/store/machine/index.js'

const keyCount = Number(process.env.KONTIKI_BENCH_KEYS ?? 1_000_000)

export const about =
  `the state machine of the store in one thread, with ${keyCount} keys: encoded requests per ` +
  'second for random keys, the longest pause, and memory'

/** Compactions keep this part of the keys' number as history. */
const historyPart = 0.25

const context = { term: 1 }
const apply = (machine, request) => machine.apply(encodeStoreRequest(request), context)
const template = new TextEncoder().encode('/registry/pods/space-00/pod-0000000000')

/** Creates a key. A million of them in memory would be measured, too. */
function keyOf(number) {
  const key = template.slice()
  writeDigits(key, 23, number % 100)
  writeDigits(key, key.length, (number * 2_654_435_761) % 4_294_967_296)
  return key
}

function writeDigits(key, end, number) {
  for (let [at, rest] = [end, number]; rest > 0; rest = Math.floor(rest / 10))
    key[--at] = 48 + (rest % 10)
}

export async function run({ payloadBytes, measureMs }) {
  const value = new Uint8Array(payloadBytes).fill(120)
  const put = (key) => ({ kind: 'put', key, value, leaseId: 0n, withPrevious: false })
  const rows = []
  const add = (what, unit, number) =>
    rows.push({ what: `store: ${what}`, payloadBytes, unit, value: number })

  const before = held()
  const machine = new StoreMachine()
  let began = cpuMs()
  for (let i = 0; i < keyCount; i++) apply(machine, put(keyOf(i)))
  add('new keys', 'puts/s', keyCount / ((cpuMs() - began) / 1000))
  add('memory of a key with its value', 'bytes', (held() - before) / keyCount)

  const range = (more) => machine.query(encodeStoreRequest({ ...defaultRange, ...more }))
  const operations = {
    put: (key) => apply(machine, put(key)),
    get: (key) => range({ keys: { kind: 'key', key } }),
    'range of 100 keys': (first) =>
      range({ limit: 100, keys: { kind: 'range', first, end: null } }),
    'count of a hundredth': (key) =>
      range({ countOnly: true, keys: keysWithPrefix(key.subarray(0, key.lastIndexOf(47) + 1)) }),
    'transaction (compare, put)': (key) => {
      const target = { target: 'version', comparison: 'greater', operand: 0 }
      const conditions = [{ ...target, keys: { kind: 'key', key } }]
      apply(machine, { kind: 'transaction', conditions, success: [put(key)], failure: [] })
    },
  }
  for (const [name, operation] of Object.entries(operations)) {
    const { perSecond, longestMs } = measure(machine, operation, measureMs)
    add(name, 'operations/s', perSecond)
    add(`${name}, longest pause`, 'ms', longestMs)
  }
  add('memory of a key after all changes', 'bytes', (held() - before) / keyCount)

  began = cpuMs()
  let longestMs = 0
  const chunks = []
  const iterator = machine.snapshot()[Symbol.iterator]()
  for (let done = false; !done; ) {
    const start = cpuMs()
    const next = iterator.next()
    longestMs = Math.max(longestMs, cpuMs() - start)
    done = next.done === true
    if (!done) chunks.push(next.value)
  }
  add('snapshot', 's', (cpuMs() - began) / 1000)
  add('snapshot, longest chunk', 'ms', longestMs)
  began = cpuMs()
  new StoreMachine().restore(chunks)
  add('restore', 's', (cpuMs() - began) / 1000)
  return rows
}

/** Runs an operation on random keys, and compacts the history so that it has a constant length. */
function measure(machine, operation, measureMs) {
  const history = Math.ceil(keyCount * historyPart)
  let count = 0
  let longestMs = 0
  let random = 1
  for (let i = 0; i < 2000; i++) operation(keyOf(i % keyCount))
  const began = cpuMs()
  let last = began
  while (last < began + measureMs) {
    for (let i = 0; i < 16; i++) {
      random = (random * 48_271) % 2_147_483_647
      operation(keyOf(random % keyCount))
    }
    count += 16
    if (count % history < 16) {
      const { revision } = machine.answer({ kind: 'stats' })
      apply(machine, { kind: 'compact', revision: Math.max(revision - history, 0) })
    }
    const now = cpuMs()
    longestMs = Math.max(longestMs, now - last)
    last = now
  }
  return { perSecond: count / ((last - began) / 1000), longestMs }
}

/** CPU time of this process. Other load on the machine hardly affects it. */
function cpuMs() {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

/** Bytes that are in use, inside and outside the heap. */
function held() {
  globalThis.gc?.()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}
