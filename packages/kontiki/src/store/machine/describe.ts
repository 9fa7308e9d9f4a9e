/** Describes the commands of the store in a few words, for a page that shows the log. */
import { utf8Decode } from '../../base/bytes.ts'
import { printable } from '../../base/printable.ts'
import { splitPrincipal } from './access-encoding.ts'
import { decodeStoreCommand } from './encoding.ts'
import type { StoreCommand } from './requests.ts'
import { decodeTransactions } from './transaction-batches.ts'

/** Longer keys and values are described by their size. */
const textBytesMax = 100

/** Longer commands are not decoded. */
const commandBytesMax = 16 * 1024

/** This many operations of a batch or a transaction are named. */
const operationsMax = 3

/** Returns null for an invalid or a long command. Hashes of passwords and secrets are left out. */
export function describeCommand(bytes: Uint8Array): string | null {
  if (bytes.length > commandBytesMax) return null
  const [, rest] = splitPrincipal(bytes)
  const commands = (decodeTransactions(rest) ?? [rest]).map(decodeStoreCommand)
  if (commands.length === 0) return 'empty batch'
  return commands.every((one) => one !== null) ? describeCommands(commands) : null
}

function textOf(command: StoreCommand): string {
  switch (command.kind) {
    case 'put':
      return `put ${bytesText(command.key)} ${bytesText(command.value)}`.trimEnd()
    case 'increment':
      return `increment ${bytesText(command.key)} by ${command.by}`
    case 'expire':
      return 'delete expired keys'
    case 'range':
    case 'delete': {
      const { kind, keys } = command
      const which = keys.kind === 'key' ? bytesText(keys.key) : `from ${bytesText(keys.first)}`
      return `${kind === 'range' ? 'get' : kind} ${which}`
    }
    case 'batch':
      return describeCommands(command.puts)
    case 'transaction': {
      const changes = command.success.filter(({ kind }) => kind !== 'range')
      const list = describeCommands(changes.length > 0 ? changes : command.success)
      return command.conditions.length > 0 || list === '' ? `transaction ${list}`.trimEnd() : list
    }
    case 'grantLease':
      return `grant a lease of ${command.ttlSeconds} s`
    case 'revokeLease':
      return `revoke lease ${BigInt.asUintN(64, command.leaseId).toString(16)}`
    case 'compact':
      return `compact to revision ${command.revision}`
    case 'access':
      return command.change.action
    default:
      return command.kind
  }
}

function describeCommands(commands: readonly StoreCommand[]): string {
  const others = commands.length - operationsMax
  const named = commands.slice(0, operationsMax).map(textOf).join(', ')
  return others > 0 ? `${named} and ${others} more` : named
}

function bytesText(bytes: Uint8Array | null): string {
  if (bytes === null) return ''
  const text = bytes.length > textBytesMax ? null : utf8Decode(bytes)
  return text === null ? `(${bytes.length} bytes)` : printable(text)
}
