/**
 * Describes the reason for a verdict: what failed, where, which states were possible there, and
 * which answers contradict each other.
 */
import type { CheckResult, Exhausted } from './checker.ts'
import type { Diagnosis } from './diagnosis.ts'
import type { History, RecordedOperation } from './history.ts'
import type { Model } from './model.ts'

/**
 * Returns the explanation, one sentence per item. Contradicting operations are indented by two
 * spaces. `diagnosis` belongs to the result, and is null unless the verdict is illegal.
 *
 * @example
 * ```ts
 * const diagnosis = diagnose(keyValueModel, result)
 * console.log(explain(keyValueModel, history, result, diagnosis).join('\n'))
 * ```
 */
export function explain<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: History<Input, Output>,
  result: CheckResult<State, Input, Output>,
  diagnosis: Diagnosis<State, Input, Output> | null,
): readonly string[] {
  if (diagnosis !== null) return explainFailure(model, history, diagnosis)
  if (result.verdict === 'ok') {
    return ['The operations can be put in an order that explains every answer.']
  }
  const limit = result.exhausted === null ? 'A limit' : limitNames[result.exhausted]
  return [`${limit} was reached before an answer was found.`]
}

/** The limit on conflicting operations in a report. Only an unfinished diagnosis has more. */
const conflictsShownMax = 20

const limitNames: Readonly<Record<Exhausted, string>> = {
  steps: 'The limit of steps',
  memory: 'The memory limit',
  stopped: 'The time limit',
}

function explainFailure<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: History<Input, Output>,
  diagnosis: Diagnosis<State, Input, Output>,
): readonly string[] {
  const { partition, eventCount, failure, isShortest, conflict } = diagnosis
  const place = partition.key === '' ? '' : ` in partition ${JSON.stringify(partition.key)},`
  const named = conflict.slice(-conflictsShownMax)
  const hiddenCount = conflict.length - named.length
  const shorter = isShortest
    ? `the first ${eventCount - 1} can.`
    : 'perhaps fewer cannot either, but a limit was reached.'
  return [
    'The operations cannot be put in any order that explains every answer.',
    `The first ${eventCount} of ${history.eventCount} events cannot be explained; ${shorter}`,
    `It fails${place} where ${describeOperation(model, failure)}.`,
    ...statesSentence(model, diagnosis),
    conflictSentence(diagnosis),
    ...named.map((operation) => `  ${describeOperation(model, operation)}`),
    ...(hiddenCount === 0 ? [] : [`  and ${hiddenCount} more, called before these`]),
  ]
}

function conflictSentence<State, Input, Output>(
  diagnosis: Diagnosis<State, Input, Output>,
): string {
  const alone = 'even if all other answers are ignored'
  if (!diagnosis.isConflictMinimal) return `Some of these contradict each other, ${alone}:`
  if (diagnosis.conflict.length === 1) return `This answer is impossible, ${alone}:`
  return `These contradict each other, ${alone}:`
}

function statesSentence<State, Input, Output>(
  model: Model<State, Input, Output>,
  diagnosis: Diagnosis<State, Input, Output>,
): readonly string[] {
  const { possibleStates, areAllPossibleStates } = diagnosis
  if (possibleStates.length === 0) {
    const reason = 'Earlier answers show that it took effect, but with another result.'
    return areAllPossibleStates ? [reason] : []
  }
  const states = joinWithOr(possibleStates.map((state) => shorten(model.describeState(state), 200)))
  return areAllPossibleStates
    ? [`Right before that, in every order that explains the rest, the state is ${states}.`]
    : [`Right before that, the state may be ${states}, among others.`]
}

/**
 * Describes what a client did and where it is recorded: `client 3 wrote 4 (line 5 to line 9)`.
 *
 * @example
 * ```ts
 * const [first] = history.operations
 * console.log(describeOperation(keyValueModel, first))
 * ```
 */
export function describeOperation<State, Input, Output>(
  model: Model<State, Input, Output>,
  operation: RecordedOperation<Input, Output>,
): string {
  const { process, input, output, callWhere, returnWhere } = operation
  const where =
    returnWhere === '' ? `${callWhere}, never answered` : `${callWhere} to ${returnWhere}`
  return `client ${process} ${model.describe(input, output)} (${where})`
}

function joinWithOr(texts: readonly string[]): string {
  const [first = ''] = texts
  return texts.length < 2 ? first : `${texts.slice(0, -1).join(', ')} or ${texts.at(-1)}`
}

/** Shortens a text to `lengthMax` characters by removing its middle. */
export function shorten(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text
  // The end of a log or of an appended value is more informative than its start.
  const head = Math.floor(lengthMax / 3)
  return `${text.slice(0, head)}…${text.slice(text.length - (lengthMax - head - 1))}`
}
