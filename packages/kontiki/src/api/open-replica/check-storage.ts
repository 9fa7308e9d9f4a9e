/**
 * `checkStorage`: compares a storage with the one in memory, under random calls like those of a
 * member. A failing sequence is shortened before it is reported.
 */
import { bytesEqual } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { checkCount, checkNames, OptionError } from '../../base/options.ts'
import { Random } from '../../base/random.ts'
import { isBytes } from '../../base/realms.ts'
import { textOf } from '../../consensus/state-machine/index.ts'
import { checkMethods } from '../calls/index.ts'
import type { LogRecord, ReplicaStorage } from './interfaces.ts'
import { valueBytesMax } from './journal.ts'
import { memoryStorage } from './memory.ts'
import { messageBytesLimit, storageMethods } from './settings.ts'

const rules = {
  empty: 'a new storage has no values and no records',
  set: 'get returns the value of the last set, which holds term and vote, or part of a snapshot',
  delete: 'delete removes the value of its key, and nothing else',
  append: 'readLog returns the appended records from the given index on',
  order: 'readLog returns records in the numerical order of their indexes, which are numbers',
  truncate: 'deleteLog at the end of the log removes exactly the records from first through last',
  discard: 'deleteLog at the start of the log removes exactly the records from first through last',
  bytes: 'values and records come back as a Uint8Array with exactly the bytes that were stored',
  reopen: 'a storage that is opened again has all that was written',
} as const

/** A rule that a storage must follow. */
export type StorageRule = keyof typeof rules

/** A storage has broken a rule. The message has the rule, and the calls that show it. */
export class StorageCheckError extends KontikiError<'STORAGE_CHECK'> {
  static override readonly brand: string = 'kontiki.StorageCheckError'
  override readonly name = 'StorageCheckError'
  declare readonly code: 'STORAGE_CHECK'
  /** The name of the rule that the storage has broken. */
  readonly rule: StorageRule

  constructor(rule: StorageRule, details: string, cause?: unknown) {
    const message = `the storage breaks the rule '${rule}': ${rules[rule]}\n${details}`
    super('STORAGE_CHECK', 'notApplied', message, cause)
    this.rule = rule
  }
}

/** The settings of `checkStorage`. */
export interface CheckStorageSettings {
  /** The seed for the random calls. Default: 1. */
  readonly seed?: number | undefined
  /** The number of storages that are tested, each with 40 writes and reopenings. Default: 5. */
  readonly rounds?: number | undefined
  /** The `messageBytesMax` of your members, which limits a record's size. Default: 1,000,000. */
  readonly messageBytesMax?: number | undefined
}

type OpenStorage = (name: string) => ReplicaStorage | Promise<ReplicaStorage>

type Step =
  | { readonly rule: 'empty' | 'reopen' }
  | { readonly rule: 'set'; readonly key: string; readonly bytes: Uint8Array }
  | { readonly rule: 'delete'; readonly key: string }
  | { readonly rule: 'append'; readonly index: number; readonly bytes: Uint8Array }
  | { readonly rule: 'truncate' | 'discard'; readonly first: number; readonly last: number }

interface Finding {
  readonly rule: StorageRule
  readonly problem: string
  readonly cause?: unknown
}

/**
 * Tests a storage, and rejects with a `StorageCheckError` if it breaks a rule. `open(name)` must
 * return an empty storage for a new name, and the same data for a name that it has had before.
 *
 * It cannot check what a crash leaves, such as a missing sync or half of a value, nor that only
 * one process at a time can open the storage.
 *
 * @example
 * ```ts
 * await checkStorage(() => memoryStorage()) // rejects, because a reopened storage has no data
 * ```
 */
export async function checkStorage(
  open: OpenStorage,
  settings: CheckStorageSettings = {},
): Promise<void> {
  if (typeof open !== 'function') throw new OptionError('open', 'must be a function')
  checkNames('checkStorage', settings, ['seed', 'rounds', 'messageBytesMax'])
  const { seed = 1, rounds = 5, messageBytesMax = messageBytesLimit } = settings
  checkCount('rounds', rounds)
  checkCount('messageBytesMax', messageBytesMax)
  const recordBytes = Math.max(valueBytesMax(), Math.min(messageBytesMax, messageBytesLimit))
  const random = new Random(seed)
  for (let round = 0; round < rounds; round++) {
    let failure = await runSteps(
      open,
      randomSteps(random, round, round === 0 ? recordBytes : valueBytesMax()),
    )
    if (failure === null) continue
    for (let at = failure.steps.length - 2; at > 0; at--) {
      const shorter: typeof failure | null = await runSteps(open, failure.steps.toSpliced(at, 1))
      if (shorter?.rule === failure.rule) failure = shorter
      at = Math.min(at, failure.steps.length - 1)
    }
    const lines = [...failure.steps.map(describe), failure.problem].map((line) => `  ${line}`)
    throw new StorageCheckError(failure.rule, lines.join('\n'), failure.cause)
  }
}

const testKeys = ['state', 'snapshot-0-0', 'snapshot-0-1', 'snapshot-0-10', 'snapshot-1-0']

/** The log indexes at which tests begin, just below where text order or small integers break. */
const firstIndexes = [1, 90, 2 ** 31 - 20, 2 ** 32 - 20, 245]

function randomSteps(random: Random, round: number, recordBytes: number): Step[] {
  const steps: Step[] = [{ rule: 'empty' }]
  const bytes = (length = random.integer(1, 300)) => {
    // Favour the bytes 0, which ends a C string, and 0xff, which is invalid in UTF-8.
    return new Uint8Array(length).map(() => Math.max(0, Math.min(0xff, random.integer(-50, 305))))
  }
  let indexes: number[] = []
  let next = firstIndexes[round % firstIndexes.length] as number
  while (steps.length < 37) {
    const kind = random.pick(['set', 'set', 'delete', 'reopen', 'truncate', 'discard', 0, 0, 0, 0])
    const key = random.pick(testKeys)
    const at = indexes.length > 1 ? random.pick(indexes) : null
    if (kind === 'set') steps.push({ rule: kind, key, bytes: bytes() })
    else if (kind === 'delete') steps.push({ rule: kind, key })
    else if (kind === 'reopen') steps.push({ rule: kind })
    else if (kind === 0 || at === null) {
      steps.push({ rule: 'append', index: next, bytes: bytes() })
      indexes.push(next)
      next += random.pick([1, 1, 7])
    } else if (kind === 'truncate') {
      steps.push({ rule: kind, first: at, last: indexes.at(-1) as number })
      indexes = indexes.filter((index) => index < at)
      next = at
    } else {
      steps.push({ rule: 'discard', first: indexes[0] as number, last: at })
      indexes = indexes.filter((index) => index > at)
    }
  }
  steps.push({ rule: 'set', key: 'snapshot-1-0', bytes: bytes(valueBytesMax()) })
  steps.push({ rule: 'append', index: next, bytes: bytes(recordBytes) })
  return [...steps, { rule: 'reopen' }]
}

/** Runs the steps on a new storage. Returns the first finding, with the steps up to it. */
async function runSteps(
  open: OpenStorage,
  steps: Step[],
): Promise<(Finding & { steps: Step[] }) | null> {
  const name = `check_${crypto.getRandomValues(new Uint32Array(2)).join('_')}`
  const model = memoryStorage()
  let storage = await open(name)
  checkMethods('the result of open', storage, storageMethods)
  try {
    for (const [at, step] of steps.entries()) {
      // Skip a shrunk sequence that appends out of order, which a member would never do.
      if (step.rule === 'append' && (await model.readLog(step.index)).length > 0) return null
      let finding: Finding | null
      try {
        if (step.rule === 'reopen') {
          await storage.close?.()
          storage = await open(name)
        }
        await performStep(model, step)
        await performStep(storage, step)
        finding =
          (await compareValues(storage, model, step)) ?? (await compareLogs(storage, model, step))
      } catch (cause) {
        finding = { rule: step.rule, problem: `a call has failed: ${textOf(cause)}`, cause }
      }
      if (finding !== null) return { ...finding, steps: steps.slice(0, at + 1) }
    }
    return null
  } finally {
    // Ignore errors of this last `close`. The `reopen` steps already test that method.
    await (async () => storage.close?.())().catch(() => {})
  }
}

async function performStep(storage: ReplicaStorage, step: Step): Promise<void> {
  if (step.rule === 'set') await storage.set(step.key, step.bytes.slice())
  else if (step.rule === 'delete') await storage.delete(step.key)
  else if (step.rule === 'append') await storage.appendLog(step.index, step.bytes.slice())
  else if ('first' in step) await storage.deleteLog(step.first, step.last)
}

function describe(step: Step): string {
  if (step.rule === 'set') return `set('${step.key}', ${sizeOf(step.bytes)})`
  if (step.rule === 'delete') return `delete('${step.key}')`
  if (step.rule === 'append') return `appendLog(${step.index}, ${sizeOf(step.bytes)})`
  if ('first' in step) return `deleteLog(${step.first}, ${step.last})`
  return step.rule === 'empty' ? 'open a new name' : 'close, and open the same name'
}

function sizeOf(value: unknown): string {
  if (value == null) return 'nothing'
  return isBytes(value) ? `${value.length} bytes` : `a value of type ${typeof value}`
}

async function compareValues(
  storage: ReplicaStorage,
  model: ReplicaStorage,
  step: Step,
): Promise<Finding | null> {
  for (const key of testKeys) {
    const [found, wanted] = [await storage.get(key), await model.get(key)]
    if (found == null ? wanted == null : wanted != null && isSameBytes(found, wanted)) continue
    const problem = `get('${key}') returns ${sizeOf(found)}, not the expected ${sizeOf(wanted)}`
    const isNew = step.rule === 'set' && step.key === key && found != null
    return {
      rule: isNew && !(await returnsSameBytes(storage, step.bytes)) ? 'bytes' : step.rule,
      problem,
    }
  }
  return null
}

/** Whether the storage returns these bytes unchanged when they are stored under a new key. */
async function returnsSameBytes(storage: ReplicaStorage, bytes: Uint8Array): Promise<boolean> {
  await storage.set('snapshot-1-1', bytes.slice())
  return isSameBytes(await storage.get('snapshot-1-1'), bytes)
}

function isSameBytes(found: unknown, wanted: Uint8Array): boolean {
  return isBytes(found) && bytesEqual(found, wanted)
}

async function compareLogs(
  storage: ReplicaStorage,
  model: ReplicaStorage,
  { rule }: Step,
): Promise<Finding | null> {
  const wanted = await model.readLog(1)
  const list = (records: readonly LogRecord[]) =>
    `[${records.map(({ index }) => index).join(', ')}]`
  // A member reads from the start, and then from the index after each page.
  for (const start of [1, ...wanted.slice(-2).map(({ index }) => index)]) {
    for (let first = start; first > 0; ) {
      const [page, rest] = [await storage.readLog(first), await model.readLog(first)]
      const problem = `readLog(${first}) returns the indexes ${list(page)}, not ${list(rest)}`
      const isOrdered = page.every(({ index }, at) => {
        return typeof index === 'number' && index >= (page[at - 1]?.index ?? index)
      })
      if (!isOrdered) return { rule: 'order', problem }
      if (list(page) !== list(rest.slice(0, page.length || 1))) return { rule, problem }
      const wrong = page.find(({ bytes }, at) => !isSameBytes(bytes, (rest[at] as LogRecord).bytes))
      if (wrong !== undefined) {
        return {
          rule: 'bytes',
          problem: `record ${wrong.index} has changed: ${sizeOf(wrong.bytes)}`,
        }
      }
      first = (page.at(-1)?.index ?? -1) + 1
    }
  }
  return null
}
