/**
 * Lets a server audit the actions of `kontiki queue`, which are ordinary transactions. The command
 * announces each action by deleting a key that names it, and that never exists. That needs the
 * permission to write the queue, and works in a full store.
 */
import { unescape as decodeName } from 'node:querystring'
import {
  decodeStoreCommand,
  encodeStoreRequest,
  type Operation,
  queuesPrefix,
} from '../machine/index.ts'
import { bytesOf, textOf } from '../protocol/index.ts'
import { QueueKeys } from './layout.ts'
import { remove } from './requests.ts'

const [deletionTag] = encodeStoreRequest(remove(bytesOf('key')))
const actions = 'pause|resume|retryAll|clear'
const announced = new RegExp(`^${queuesPrefix}([^/]{1,768})/audit/(${actions})/([a-z]{0,7})$`)

export function announcementOf(queue: string, action: string, state = ''): Operation {
  return remove(bytesOf(`${new QueueKeys(queue).root}audit/${action}/${state}`))
}

/** Returns the action that a command announces, with its fields for the audit log; or null. */
export function announcedAction(bytes: Uint8Array): [string, Record<string, string>] | null {
  const command = bytes[0] === deletionTag ? decodeStoreCommand(bytes) : null
  if (command?.kind !== 'delete' || command.keys.kind !== 'key') return null
  const [, name = '', action, state] = announced.exec(textOf(command.keys.key)) ?? []
  return action ? [action, { queue: decodeName(name), ...(state && { state }) }] : null
}
