/** Decides whether two calls that open one data directory mean the same server. */
import { createHash } from 'node:crypto'
import type { SharedIdentity } from '../link/index.ts'
import { identifyingSettings } from '../settings/index.ts'
import { secretsIn } from '../transport/index.ts'

/** The version of the frames in link/frames.ts. */
const protocol = '1'

export const thisProcess: string = `${process.pid} ${performance.timeOrigin}`

export function identityOf(machine: 'store' | 'machine', settings: object): SharedIdentity {
  const values = settings as Readonly<Record<string, unknown>>
  const named = identifyingSettings.map((name) => [name, JSON.stringify(values[name]) ?? ''])
  const secrets = values.secret === undefined ? [] : secretsIn(values.secret)
  return {
    settings: { protocol, machine, ...Object.fromEntries(named) },
    secrets: secrets.map((secret) => createHash('sha256').update(secret).digest('hex')),
    process: thisProcess,
  }
}

/** Returns the name of a setting that differs; null if there is none. */
export function differenceOf(own: SharedIdentity, other: SharedIdentity): string | null {
  const name = Object.keys(own.settings).find((one) => own.settings[one] !== other.settings[one])
  const hasNoSecrets = own.secrets.length + other.secrets.length === 0
  const sharesSecret = own.secrets.some((secret) => other.secrets.includes(secret))
  return name ?? (hasNoSecrets || sharesSecret ? null : 'secret')
}
