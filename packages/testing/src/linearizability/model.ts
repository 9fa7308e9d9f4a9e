/**
 * The interface of sequential models. A model describes the tested object, and executes one
 * operation at a time. A history is linearizable if the model gives every answer that the clients
 * received, for some order of the operations that respects real time.
 */
import type { RecordedOperation } from './history.ts'

/**
 * A deterministic sequential model. All members are pure functions. States are immutable values.
 *
 * @typeParam State the contents of the object between two operations
 * @typeParam Input the request of a client: the operation and its arguments
 * @typeParam Output the answer to a client; `undefined` stands for an unknown answer, and is
 * therefore not a valid answer
 */
export interface Model<State, Input, Output> {
  /** A short name, such as `cas-register`. */
  readonly name: string

  /**
   * Returns the part of the object that this operation uses. Operations of different partitions
   * never affect each other, so each partition is checked separately (P-compositionality). This
   * makes long histories over many keys cheap to check. A model that cannot be divided returns `''`
   * for all.
   */
  partition(input: Input): string

  /** The state before the first operation. */
  init(): State

  /**
   * Returns the state after the operation took effect in `state` and answered `output`, or
   * undefined if this answer is impossible. A state may therefore be null, but not undefined. If
   * `output` is undefined, the answer is unknown. Then the model must accept the operation wherever
   * it would accept some answer, and return the same state: removing an answer may only allow more
   * orders. The diagnosis relies on this.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined

  /**
   * Returns the identity of a state. Two states are equal if their keys are equal as keys of a
   * `Map`.
   */
  key(state: State): unknown

  /**
   * Returns true if the operation never changes the state. Without an answer it can then be
   * ignored.
   */
  readOnly(input: Input): boolean

  /**
   * Returns the same value for unanswered operations that are interchangeable, or undefined if this
   * operation is interchangeable with no other. The search then tries only one order of them.
   * Optional: it saves time and changes no verdict.
   */
  alike?(input: Input): unknown

  /**
   * Returns the same model, adapted to all operations of one partition. It may reject steps that
   * lead to no linearization of these operations. It may treat an unanswered operation that no
   * linearization needs as one without effect. It may treat states as equal if these operations
   * cannot distinguish them. Optional: it saves time and changes no verdict. Throws {@link
   * HistoryError} for operations that the model does not allow.
   */
  narrow?(operations: readonly RecordedOperation<Input, Output>[]): Model<State, Input, Output>

  /**
   * Describes what a client did, in the past tense: `read 3`, `tried to write 4, and got no
   * answer`.
   */
  describe(input: Input, output: Output | undefined): string

  /** Describes what a client did in a few characters, for a picture: `r 3`, `w 4`. */
  label(input: Input, output: Output | undefined): string

  /** Describes a state, in words that can follow "the state was": `"x 1 y"`. */
  describeState(state: State): string
}

/** Like {@link Model}, but an operation may lead from one state to several possible ones. */
export interface NondeterministicModel<State, Input, Output>
  extends Omit<Model<State, Input, Output>, 'init' | 'step' | 'key' | 'narrow' | 'alike'> {
  /** Returns all states that are possible before the first operation; at least one. */
  init(): readonly State[]
  /**
   * Returns all states that are possible after the operation; none if this answer is impossible.
   */
  step(state: State, input: Input, output: Output | undefined): readonly State[]
  /** Returns the identity of a state, as text. */
  key(state: State): string
}

/**
 * Converts a nondeterministic model to a deterministic one, whose state is the set of all possible
 * states. The cost of a step grows with the size of that set.
 *
 * @example
 * ```ts
 * // `lossyRegister` returns several possible states for a write that may have been lost.
 * check(powerSet(lossyRegister), history)
 * ```
 */
export function powerSet<State, Input, Output>(
  model: NondeterministicModel<State, Input, Output>,
): Model<readonly State[], Input, Output> {
  const distinct = (states: readonly State[]): readonly State[] =>
    [...new Map(states.map((state) => [model.key(state), state])).entries()]
      .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
      .map(([, state]) => state)
  return {
    name: model.name,
    partition: (input) => model.partition(input),
    init: () => distinct(model.init()),
    step: (states, input, output) => {
      const next = distinct(states.flatMap((state) => model.step(state, input, output)))
      return next.length === 0 ? undefined : next
    },
    key: (states) => JSON.stringify(states.map((state) => model.key(state))),
    readOnly: (input) => model.readOnly(input),
    describe: (input, output) => model.describe(input, output),
    label: (input, output) => model.label(input, output),
    describeState: (states) => states.map((state) => model.describeState(state)).join(' or '),
  }
}
