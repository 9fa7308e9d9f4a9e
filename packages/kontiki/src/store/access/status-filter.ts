/** Removes a program's own texts from the status, which every user may read. */
import { utf8Encode } from '../../base/bytes.ts'
import type { AccessControl, Principal } from '../machine/index.ts'

const purposeSuffix = '.writeLockPurpose'

/** The purposes of a database's write lock that are no names of exclusive transactions. */
const unnamedPurposes: readonly unknown[] = ['a transaction', 'plain writes']

/** Hides the name of an exclusive transaction, unless the user may read its database. */
export function statusFor(user: Principal, access: AccessControl, json: string): string {
  if (!json.includes(purposeSuffix)) return json
  const status = JSON.parse(json) as { readonly machine?: Record<string, unknown> }
  const { machine = {} } = status
  for (const [name, purpose] of Object.entries(machine)) {
    if (!name.endsWith(purposeSuffix) || unnamedPurposes.includes(purpose)) continue
    const key = utf8Encode(`machines/${name.slice(0, -purposeSuffix.length)}`)
    const from = { revision: 0, skip: 0 }
    const refusal = access.refusalOf(user, { kind: 'changes', keys: { kind: 'key', key }, from })
    if (refusal !== null) machine[name] = 'an exclusive transaction'
  }
  return JSON.stringify(status)
}
