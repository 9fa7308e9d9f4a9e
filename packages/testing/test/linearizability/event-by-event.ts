/**
 * A second, different algorithm: it goes through the events and keeps every possible configuration,
 * which consists of the state and the open operations that have taken effect. It handles histories
 * of any length with few open operations at a time.
 */
import type { Model, RecordedOperation } from '../../src/linearizability/index.ts'

interface Configuration<State> {
  /** The ids of open operations that have taken effect. */
  readonly done: readonly number[]
  readonly state: State
}

/** Whether some order explains the answers. All operations must belong to one partition. */
export function isExplainedEventByEvent<State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: readonly RecordedOperation<Input, Output>[],
): boolean {
  let possible: readonly Configuration<State>[] = [{ done: [], state: model.init() }]
  const returns = operations
    .filter(({ output }) => output !== undefined)
    .sort((a, b) => a.returnPosition - b.returnPosition)
  for (const returning of returns) {
    const open = operations.filter(
      ({ callPosition, returnPosition }) =>
        callPosition < returning.returnPosition && returnPosition >= returning.returnPosition,
    )
    possible = closure(model, open, possible)
      .filter(({ done }) => done.includes(returning.id))
      .map(({ done, state }) => ({ done: done.filter((id) => id !== returning.id), state }))
    if (possible.length === 0) return false
  }
  return true
}

/** All configurations after any number of the open operations have taken effect. */
function closure<State, Input, Output>(
  model: Model<State, Input, Output>,
  open: readonly RecordedOperation<Input, Output>[],
  start: readonly Configuration<State>[],
): readonly Configuration<State>[] {
  const found = new Map<string, Configuration<State>>()
  const waiting = [...start]
  for (;;) {
    const configuration = waiting.pop()
    if (configuration === undefined) return [...found.values()]
    const { done, state } = configuration
    const name = JSON.stringify([done, model.describeState(state)])
    if (found.has(name)) continue
    found.set(name, configuration)
    for (const { id, input, output } of open) {
      if (done.includes(id)) continue
      const next = model.step(state, input, output)
      if (next === undefined) continue
      waiting.push({ done: [...done, id].sort((a, b) => a - b), state: next })
    }
  }
}
