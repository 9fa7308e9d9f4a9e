/** Runs the commands of `defineMachine` with the time and the random numbers of their entries. */
import { withEntryTime } from '../base/entry-time.ts'
import type { AnyDefinition, CommandContext } from './machine-definition.ts'

type Commands = AnyDefinition<unknown>['commands']

/** Returns the same commands, in which `Date` and `Math.random` follow the command's context. */
export function atTheirEntries(commands: Commands): Commands {
  const wrapped = Object.entries(commands).map(([name, command]) => {
    const run = (state: unknown, input: never, context: CommandContext): unknown => {
      const action = (): unknown => command(state, input, context)
      // The entries of the earliest releases have no timestamp.
      return context.seed === undefined ? action() : withEntryTime(context, command, action)
    }
    return [name, run]
  })
  return Object.fromEntries(wrapped)
}
