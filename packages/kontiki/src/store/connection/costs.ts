/** Recognizes the commands whose cost follows from their size, whatever the store contains. */
import type { StoreCommand } from '../machine/index.ts'

/** Whether a command touches only the keys that it names. A range can have any number of keys. */
export function isCheapCommand(command: StoreCommand): boolean {
  switch (command.kind) {
    case 'put':
    case 'increment':
    case 'grantLease':
      return true
    case 'range':
    case 'delete':
      return command.keys.kind === 'key'
    case 'transaction':
      return (
        command.conditions.every(({ keys }) => keys.kind === 'key') &&
        command.success.every(isCheapCommand) &&
        command.failure.every(isCheapCommand)
      )
    default:
      return false
  }
}
