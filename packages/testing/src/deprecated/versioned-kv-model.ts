/**
 * The model of a `KeyValueStore`: get, put, delete, compare-and-set, increment and append, on keys
 * with version numbers. Each key is a partition.
 */
import { unreachable } from 'kontiki/internal/base/assert.js'
import type { Model, RecordedOperation } from '../linearizability/index.ts'

/** `expectedVersion`: null matches any version; 0 requires that the key does not exist. */
export type VersionedKvInput =
  | { readonly kind: 'get'; readonly key: string }
  | {
      readonly kind: 'put'
      readonly key: string
      readonly value: string
      readonly expectedVersion: number | null
    }
  | { readonly kind: 'delete'; readonly key: string; readonly expectedVersion: number | null }
  /** `from`: null requires that the key does not exist. */
  | {
      readonly kind: 'cas'
      readonly key: string
      readonly from: string | null
      readonly to: string
    }
  | { readonly kind: 'increment'; readonly key: string; readonly by: number }
  | { readonly kind: 'append'; readonly key: string; readonly value: string }

/** `version` is the key's version after the operation: 0 if it is absent, null if unknown. */
export type VersionedKvOutput =
  /** The answer to a get. `value` is null if the key does not exist. */
  | { readonly kind: 'value'; readonly value: string | null; readonly version: number | null }
  /** Answers a put, a cas or an append. */
  | { readonly kind: 'changed'; readonly version: number | null }
  | { readonly kind: 'incremented'; readonly sum: number; readonly version: number | null }
  | { readonly kind: 'deleted'; readonly existed: boolean }
  /** Answers a put, a delete or a cas whose expectation did not hold. */
  | { readonly kind: 'conflict'; readonly version: number | null }
  /** The answer to an increment if the value is not an integer, or the sum is too large. */
  | { readonly kind: 'refused' }

/** A key's value, and the number of its changes. An absent key has null and 0. */
export interface VersionedValue {
  readonly value: string | null
  readonly version: number
}

const absent: VersionedValue = { value: null, version: 0 }

/** @deprecated The model of a `KeyValueStore`. For the store, use `storeModel`. */
export const versionedKvModel: Model<VersionedValue, VersionedKvInput, VersionedKvOutput> = modelOf(
  Number.POSITIVE_INFINITY,
)

/** Creates the model. A key's version stops increasing at `versionMax`. */
function modelOf(versionMax: number): Model<VersionedValue, VersionedKvInput, VersionedKvOutput> {
  return {
    name: 'versioned-kv',
    partition: (input) => input.key,
    init: () => absent,
    step: (state, input, output) => {
      const { next, answer } = run(state, input, versionMax)
      return output === undefined || isAnswer(answer, output) ? next : undefined
    },
    key: ({ value, version }) => (value === null ? null : `${version} ${value}`),
    readOnly: (input) => input.kind === 'get',
    alike: (input) => (input.kind === 'get' ? undefined : JSON.stringify({ ...input, key: '' })),
    narrow: (operations) => modelOf(operations.some(showsVersion) ? versionMax : 1),
    describe: describeVersionedKv,
    label: labelVersionedKv,
    describeState: ({ value, version }) =>
      value === null ? 'absent' : `${JSON.stringify(value)} (version ${version})`,
  }
}

/** Whether the operation expects or returns a version. If none does, versions are not counted. */
function showsVersion({
  input,
  output,
}: RecordedOperation<VersionedKvInput, VersionedKvOutput>): boolean {
  if ('expectedVersion' in input && (input.expectedVersion ?? 0) > 0) return true
  return output !== undefined && 'version' in output && (output.version ?? 0) > 0
}

interface Step {
  readonly next: VersionedValue
  readonly answer: VersionedKvOutput
}

/** Returns the next state and the answer. */
function run(state: VersionedValue, input: VersionedKvInput, versionMax: number): Step {
  switch (input.kind) {
    case 'get':
      return { next: state, answer: { kind: 'value', ...state } }
    case 'put':
      return isExpected(state, input.expectedVersion)
        ? change(state, input.value, versionMax)
        : conflict(state)
    case 'delete':
      return isExpected(state, input.expectedVersion)
        ? { next: absent, answer: { kind: 'deleted', existed: state.value !== null } }
        : conflict(state)
    case 'cas':
      return state.value === input.from ? change(state, input.to, versionMax) : conflict(state)
    case 'increment':
      return increment(state, input.by, versionMax)
    case 'append':
      return change(state, (state.value ?? '') + input.value, versionMax)
    default:
      return unreachable(input)
  }
}

function change(state: VersionedValue, value: string, versionMax: number): Step {
  const version = Math.min(state.version + 1, versionMax)
  return { next: { value, version }, answer: { kind: 'changed', version } }
}

function conflict(state: VersionedValue): Step {
  return { next: state, answer: { kind: 'conflict', version: state.version } }
}

function isExpected(state: VersionedValue, expectedVersion: number | null): boolean {
  return expectedVersion === null || expectedVersion === state.version
}

function increment(state: VersionedValue, by: number, versionMax: number): Step {
  const before = Number(state.value ?? '0')
  const sum = before + by
  const isNumber = state.value === null || String(before) === state.value
  if (!isNumber || !Number.isSafeInteger(before) || !Number.isSafeInteger(sum)) {
    return { next: state, answer: { kind: 'refused' } }
  }
  const { next } = change(state, String(sum), versionMax)
  return { next, answer: { kind: 'incremented', sum, version: next.version } }
}

/** Compares the model's answer with the recorded one. An unknown version matches any. */
function isAnswer(answer: VersionedKvOutput, given: VersionedKvOutput): boolean {
  if ('version' in answer && 'version' in given && given.version !== null) {
    if (answer.version !== given.version) return false
  }
  switch (given.kind) {
    case 'value':
      return answer.kind === 'value' && answer.value === given.value
    case 'incremented':
      return answer.kind === 'incremented' && answer.sum === given.sum
    case 'deleted':
      return answer.kind === 'deleted' && answer.existed === given.existed
    case 'changed':
    case 'conflict':
    case 'refused':
      return answer.kind === given.kind
    default:
      return unreachable(given)
  }
}

function describeVersionedKv(
  input: VersionedKvInput,
  output: VersionedKvOutput | undefined,
): string {
  const asked = `asked to ${describeRequest(input)}`
  return output === undefined
    ? `${asked}, and got no answer`
    : `${asked}, and got ${describeOutcome(output)}`
}

function describeRequest(input: VersionedKvInput): string {
  const key = JSON.stringify(input.key)
  switch (input.kind) {
    case 'get':
      return `get ${key}`
    case 'put':
      return `put ${JSON.stringify(input.value)} to ${key}${ifVersion(input.expectedVersion)}`
    case 'delete':
      return `delete ${key}${ifVersion(input.expectedVersion)}`
    case 'cas':
      return `change ${key} from ${valueText(input.from)} to ${JSON.stringify(input.to)}`
    case 'increment':
      return `add ${input.by} to ${key}`
    case 'append':
      return `append ${JSON.stringify(input.value)} to ${key}`
    default:
      return unreachable(input)
  }
}

function describeOutcome(output: VersionedKvOutput): string {
  switch (output.kind) {
    case 'value':
      return output.value === null
        ? 'nothing'
        : `${JSON.stringify(output.value)}${ofVersion(output.version)}`
    case 'changed':
      return `it done${ofVersion(output.version)}`
    case 'incremented':
      return `${output.sum}${ofVersion(output.version)}`
    case 'deleted':
      return output.existed ? 'it deleted' : 'told that it was absent'
    case 'conflict':
      return `a conflict${ofVersion(output.version)}`
    case 'refused':
      return 'told that it is no number'
    default:
      return unreachable(output)
  }
}

function labelVersionedKv(input: VersionedKvInput, output: VersionedKvOutput | undefined): string {
  switch (input.kind) {
    case 'get':
      return output?.kind === 'value' ? `get ${valueText(output.value)}` : 'get'
    case 'put':
      return `put ${JSON.stringify(input.value)}${outcomeSymbol(output)}`
    case 'delete':
      return `delete${outcomeSymbol(output)}`
    case 'cas':
      return `${valueText(input.from)} → ${JSON.stringify(input.to)}${outcomeSymbol(output)}`
    case 'increment':
      return output?.kind === 'incremented' ? `+${input.by} = ${output.sum}` : `+${input.by}`
    case 'append':
      return `append ${JSON.stringify(input.value)}`
    default:
      return unreachable(input)
  }
}

function outcomeSymbol(output: VersionedKvOutput | undefined): string {
  if (output === undefined) return ''
  return output.kind === 'conflict' ? ' ✗' : ' ✓'
}

function ifVersion(expectedVersion: number | null): string {
  return expectedVersion === null ? '' : ` if its version is ${expectedVersion}`
}

function ofVersion(version: number | null): string {
  return version === null ? '' : ` (version ${version})`
}

function valueText(value: string | null): string {
  return value === null ? 'nil' : JSON.stringify(value)
}
