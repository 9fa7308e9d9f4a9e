/** One member's state machine of a `defineMachine`, driven directly. */
import type { MachineRunner } from '../../src/api/machines/machine-runner.ts'
import { decodeTyped } from '../../src/api/machines/typed-values.ts'
import { finish } from '../../src/base/steps.ts'
import { CommandFailure } from '../../src/consensus/state-machine/index.ts'
import { defineMachine, original } from '../../src/index.ts'

// biome-ignore lint/suspicious/noExplicitAny: the tests use states of any shape.
export type Action = (state: any, input?: any, context?: any) => unknown

/** Returns a member whose one command and one query call the function that a test passes. */
export function memberWith(state: () => unknown, rest: object = {}) {
  let action: Action = () => {}
  let index = 1
  const run: Action = (...given) => action(...given)
  const definition = { version: 1, state, commands: { run }, queries: { run }, ...rest }
  const runner = defineMachine(definition).create() as MachineRunner
  const { features } = runner
  const initialStates = features.hooks?.initialStates() ?? {}
  features.activate({ ...features.known, initialStates })
  finish(features.hooks?.afterActivation(index) as never)
  const resultOf = (reply: ReturnType<MachineRunner['apply']>): unknown => {
    if ('refusal' in reply) throw Object.assign(new Error(reply.refused?.message), reply.refused)
    return reply.typed === undefined ? reply.value : decodeTyped(reply.typed)
  }
  const query = (given: Action, input?: unknown): unknown => {
    action = given
    return resultOf(runner.query(['run', input]))
  }
  return {
    runner,
    initialStates,
    query,
    /** Throws the cause of a failure. */
    command(given: Action, input?: unknown): unknown {
      action = given
      index += 1
      try {
        const context = { index, term: 1, timeMs: 0 }
        return resultOf(runner.apply([5000, 'AAECAwQFBgcICQoLDA0ODw', 'run', input], context))
      } catch (error) {
        throw error instanceof CommandFailure ? error.cause : error
      }
    },
    /** The state itself. */
    get state() {
      let found: Parameters<Action>[0]
      query((view) => {
        found = original(view)
      })
      return found
    },
    get changes(): number | undefined {
      return runner.runningDigest()?.changes
    },
  }
}
