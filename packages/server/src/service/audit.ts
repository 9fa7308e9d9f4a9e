/** The audit log: a server's log lines about users, members, logins, queues and the console. */

import type { GuardSettings, StoreGuard } from 'kontiki/internal/store/access/index.js'
import type { AccessChange, KeyRange, Principal } from 'kontiki/internal/store/machine/index.js'
import { senderName } from '../cli/sender.ts'
import type { Audit } from '../console/session.ts'
import type { EventFields, LogEvent, ServerLog } from './log.ts'

type Log = Pick<ServerLog, 'write'>

/** A user name in a failed login is truncated to this length, since it can be any text. */
const nameLengthMax = 100

/** Returns the settings of a guard that logs changes of the members, and failed logins. */
export function auditSettings(log: Log): GuardSettings {
  return {
    onQueue: (action, by, fields) => write(log, 'auditQueue', by, action, fields),
    onMembers: (action, by, fields) => write(log, 'auditMembers', by, action, fields),
    onFailedLogin: (name, address) => {
      const user = name.slice(0, nameLengthMax)
      const line = `audit: a login as ${JSON.stringify(user)} from ${address} failed`
      log.write('warn', 'auditLogin', line, { user, address })
    },
  }
}

/** Logs the changes of users and roles that a running store applies from now on. */
export function auditAccess({ access }: StoreGuard, log: Log): void {
  access.onChange = (change, by) => {
    const fields = { ...fieldsOf(change), accessRevision: access.revision }
    write(log, 'auditAccess', by, change.action, fields)
  }
}

/** Returns the function that logs the actions in the console. */
export function auditConsole(log: Log): Audit {
  return (action, by, fields) => write(log, 'auditConsole', by, action, fields)
}

function write(
  log: Log,
  event: LogEvent,
  sender: Principal,
  action: string,
  fields: EventFields,
): void {
  const by = senderName(sender)
  const details = Object.entries({ by, ...fields }).map(([name, value]) => {
    return `${name}=${JSON.stringify(value)}`
  })
  log.write('info', event, `audit: ${action} ${details.join(' ')}`, { action, by, ...fields })
}

/** Returns the log fields of an access change, without the secret and password hashes. */
function fieldsOf(change: AccessChange): EventFields {
  return {
    ...('user' in change ? { user: change.user } : {}),
    ...('role' in change ? { accessRole: change.role } : {}),
    ...('type' in change ? { permission: change.type } : {}),
    ...('keys' in change ? rangeFields(change.keys) : {}),
  }
}

function rangeFields(keys: KeyRange): EventFields {
  const text = (key: Uint8Array): string => Buffer.from(key).toString()
  if (keys.kind === 'key') return { key: text(keys.key) }
  return { key: text(keys.first), end: keys.end && text(keys.end) }
}
