/**
 * Models of registers, registers with compare-and-set, and a simple key-value store. A history may
 * use many registers; each one is a partition with its key as name.
 */
import { unreachable } from 'kontiki/internal/base/assert.js'
import { partitionPoint } from 'kontiki/internal/base/partition-point.js'
import type { RecordedOperation } from './history.ts'
import type { Model } from './model.ts'

/** The value of a register; `null` before the first write. */
export type RegisterValue = string | number | boolean | null

/** `key` is the name of the register; `''` if there is only one. */
export type RegisterInput =
  | { readonly kind: 'read'; readonly key: string }
  | { readonly kind: 'write'; readonly key: string; readonly value: RegisterValue }

/** A read returns `value`, and a write returns `done`. */
export type RegisterOutput =
  | { readonly kind: 'value'; readonly value: RegisterValue }
  | { readonly kind: 'done' }

/** The end of the description of an operation whose answer is unknown. */
export const noAnswer = ', and got no answer'

/** Formats a value as JSON, except for null: a register without a value is `nil`. */
function valueText(value: RegisterValue): string {
  return value === null ? 'nil' : JSON.stringify(value)
}

/*
 * Registers with compare-and-set: the client sends an expected and a new value, and the register
 * changes only if it has the expected one.
 */

export type CasRegisterInput =
  | RegisterInput
  | {
      readonly kind: 'cas'
      readonly key: string
      /** The expected value. */
      readonly from: RegisterValue
      /** The new value. */
      readonly to: RegisterValue
    }

/**
 * The answer to a compare-and-set is `done` if the register had the value `from`, and otherwise
 * `refused`. Either answer constrains the register's value. A compare-and-set that certainly never
 * took place is not part of the history.
 */
export type CasRegisterOutput = RegisterOutput | { readonly kind: 'refused' }

/** The model of registers with reads, writes and compare-and-set. */
export const casRegisterModel: Model<RegisterValue, CasRegisterInput, CasRegisterOutput> = {
  name: 'cas-register',
  partition: (input) => input.key,
  init: () => null,
  step: registerStep,
  key: (state) => state,
  readOnly: (input) => input.kind === 'read',
  alike: ({ kind, key: _, ...values }) => (kind === 'read' ? undefined : JSON.stringify(values)),
  narrow: (operations) => narrowRegister(casRegisterModel, operations),
  describe: registerDescribe,
  label: registerLabel,
  describeState: valueText,
}

/** The model of registers with reads and writes. */
export const registerModel: Model<RegisterValue, RegisterInput, RegisterOutput> = {
  ...casRegisterModel,
  name: 'register',
}

function registerStep(
  state: RegisterValue,
  input: CasRegisterInput,
  output: CasRegisterOutput | undefined,
): RegisterValue | undefined {
  switch (input.kind) {
    case 'read':
      if (output === undefined) return state
      return output.kind === 'value' && output.value === state ? state : undefined
    case 'write':
      return output === undefined || output.kind === 'done' ? input.value : undefined
    case 'cas': {
      const answer = state === input.from ? 'done' : 'refused'
      if (output !== undefined && output.kind !== answer) return undefined
      return answer === 'done' ? input.to : state
    }
    default:
      return unreachable(input)
  }
}

function registerDescribe(input: CasRegisterInput, output: CasRegisterOutput | undefined): string {
  const register = (preposition: string): string =>
    input.key === '' ? '' : `${preposition} register ${input.key}`
  switch (input.kind) {
    case 'read': {
      if (output === undefined) return `asked to read${register('')}${noAnswer}`
      const value = output.kind === 'value' ? valueText(output.value) : 'nothing'
      return `read ${value}${register(' from')}`
    }
    case 'write': {
      const what = `${valueText(input.value)}${register(' to')}`
      return output === undefined ? `asked to write ${what}${noAnswer}` : `wrote ${what}`
    }
    case 'cas': {
      const change = `${valueText(input.from)} to ${valueText(input.to)}${register(' in')}`
      if (output === undefined) return `asked to change ${change}${noAnswer}`
      if (output.kind === 'done') return `changed ${change}`
      return `asked to change ${change}, but the value was not ${valueText(input.from)}`
    }
    default:
      return unreachable(input)
  }
}

function registerLabel(input: CasRegisterInput, output: CasRegisterOutput | undefined): string {
  if (input.kind === 'write') return `write ${valueText(input.value)}`
  if (input.kind === 'read') {
    return output?.kind === 'value' ? `read ${valueText(output.value)}` : 'read'
  }
  const sign = output === undefined ? '' : output.kind === 'done' ? ' ✓' : ' ✗'
  return `${valueText(input.from)} → ${valueText(input.to)}${sign}`
}

/*
 * A map from keys to texts, with get, put and append. A key without a value reads as the empty
 * text, so that `append` needs no special case. Each key is a partition.
 */

export type KeyValueInput =
  | { readonly kind: 'get'; readonly key: string }
  | { readonly kind: 'put'; readonly key: string; readonly value: string }
  | { readonly kind: 'append'; readonly key: string; readonly value: string }

/** A get returns `value`. A put or an append returns `done`. */
export type KeyValueOutput =
  | { readonly kind: 'value'; readonly value: string }
  | { readonly kind: 'done' }

/** The model of a key-value store with get, put and append. */
export const keyValueModel: Model<string, KeyValueInput, KeyValueOutput> = {
  name: 'kv',
  partition: (input) => input.key,
  init: () => '',
  step: keyValueStep,
  key: (state) => state,
  readOnly: (input) => input.kind === 'get',
  alike: (input) => (input.kind === 'get' ? undefined : `${input.kind} ${input.value}`),
  narrow: (operations) => narrowKeyValue(keyValueModel, operations),
  describe: keyValueDescribe,
  label: keyValueLabel,
  describeState: (state) => JSON.stringify(state),
}

function keyValueStep(
  state: string,
  input: KeyValueInput,
  output: KeyValueOutput | undefined,
): string | undefined {
  switch (input.kind) {
    case 'get':
      if (output === undefined) return state
      return output.kind === 'value' && output.value === state ? state : undefined
    case 'put':
      return output === undefined || output.kind === 'done' ? input.value : undefined
    case 'append':
      return output === undefined || output.kind === 'done' ? state + input.value : undefined
    default:
      return unreachable(input)
  }
}

function keyValueDescribe(input: KeyValueInput, output: KeyValueOutput | undefined): string {
  const key = JSON.stringify(input.key)
  if (input.kind === 'get') {
    if (output === undefined) return `asked to get ${key}${noAnswer}`
    return `got ${output.kind === 'value' ? JSON.stringify(output.value) : 'nothing'} from ${key}`
  }
  const value = JSON.stringify(input.value)
  if (output === undefined) return `asked to ${input.kind} ${value} to ${key}${noAnswer}`
  return `${input.kind === 'put' ? 'put' : 'appended'} ${value} to ${key}`
}

function keyValueLabel(input: KeyValueInput, output: KeyValueOutput | undefined): string {
  if (input.kind !== 'get') return `${input.kind} ${JSON.stringify(input.value)}`
  return output?.kind === 'value' ? `get ${JSON.stringify(output.value)}` : 'get'
}

/**
 * Returns a faster model for the given operations on one key: a value only matters if it is a
 * prefix of a value that a client read. Otherwise, appends whose order no client observed would
 * have to be tried in every order.
 */
function narrowKeyValue(
  model: Model<string, KeyValueInput, KeyValueOutput>,
  operations: readonly RecordedOperation<KeyValueInput, KeyValueOutput>[],
): Model<string, KeyValueInput, KeyValueOutput> {
  const canonical = canonicalTexts(operations)
  const unseen = unseenValues(operations)
  return {
    ...model,
    init: () => canonical(model.init()),
    step: (state, input, output) => {
      if (output === undefined && input.kind !== 'get' && unseen.has(input.value)) return state
      const next = model.step(state, input, output)
      return next === undefined ? undefined : canonical(next)
    },
  }
}

/**
 * Returns the values of unanswered puts and appends that are in none of the texts that clients
 * read. No get can have come between such an operation and the next put, so it does not matter
 * whether the operation took effect.
 */
function unseenValues(
  operations: readonly RecordedOperation<KeyValueInput, KeyValueOutput>[],
): ReadonlySet<string> {
  const unseen = new Set<string>()
  for (const { input, output } of operations) {
    if (output === undefined && input.kind !== 'get') unseen.add(input.value)
  }
  for (const { output } of operations) {
    if (output?.kind !== 'value') continue
    for (const value of unseen) if (output.value.includes(value)) unseen.delete(value)
  }
  return unseen
}

/**
 * Returns a function that replaces a text by a shared placeholder, unless a read value starts with
 * it. Such texts are equivalent: they will never be read, with or without further appends.
 */
function canonicalTexts(
  operations: readonly RecordedOperation<KeyValueInput, KeyValueOutput>[],
): (text: string) => string {
  const values = operations.flatMap(({ output }) => (output?.kind === 'value' ? output.value : []))
  // Sorted by code unit, so that those with a common prefix are adjacent.
  const sorted = [...new Set(values)].sort()
  const isPrefixOfRead = (text: string): boolean =>
    sorted[partitionPoint(sorted, (value) => value < text)]?.startsWith(text) ?? false
  let neverRead = '?'
  while (isPrefixOfRead(neverRead)) neverRead += '?'
  return (text) => (isPrefixOfRead(text) ? text : neverRead)
}

/** Stands for every value that no client read or expected. NaN equals no real value. */
const unseenValue = Number.NaN

/**
 * Returns a faster model for the given operations on one register. All values that no client read
 * or expected become one state. An unanswered operation that sets such a value has no effect,
 * unless a compare-and-set was refused, which may need a value other than the expected one.
 */
function narrowRegister(
  model: Model<RegisterValue, CasRegisterInput, CasRegisterOutput>,
  operations: readonly RecordedOperation<CasRegisterInput, CasRegisterOutput>[],
): typeof model {
  const seen = new Set<RegisterValue>()
  let hasRefused = false
  for (const { input, output } of operations) {
    if (output?.kind === 'value') seen.add(output.value)
    if (output?.kind === 'refused') hasRefused = true
    if (input.kind === 'cas') seen.add(input.from)
  }
  const setsUnseen = (input: CasRegisterInput): boolean => {
    if (input.kind === 'write') return !seen.has(input.value)
    return input.kind === 'cas' && !seen.has(input.to)
  }
  return {
    ...model,
    init: () => (seen.has(model.init()) ? model.init() : unseenValue),
    step: (state, input, output) => {
      const isUnseen = setsUnseen(input)
      if (isUnseen && output === undefined && !hasRefused) return state
      const next = model.step(state, input, output)
      return isUnseen && next !== undefined && next !== state ? unseenValue : next
    },
    alike: (input) => {
      if (!setsUnseen(input)) return model.alike?.(input)
      return input.kind === 'cas' ? `unseen from ${JSON.stringify(input.from)}` : 'unseen'
    },
  }
}
