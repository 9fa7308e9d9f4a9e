/** Decides whether two calls that open one data directory refer to the same server. */
import { createHash } from 'node:crypto'
import { addressesIn, plainAddress } from '../../base/server-address.ts'
import { secretsIn } from '../../cluster/transport/index.ts'
import type { SharedIdentity } from '../../cluster/worker-link/index.ts'
import { identifyingSettings, parseServers } from '../settings/index.ts'

/** The version of the frames in worker-link/frames.ts. */
const linkProtocolVersion = '1'

export const thisProcessId: string = `${process.pid} ${performance.timeOrigin}`

export function identityOf(machine: 'store' | 'machine', settings: object): SharedIdentity {
  const values = settings as Readonly<Record<string, unknown>>
  const named = identifyingSettings.map((name) => [name, JSON.stringify(values[name]) ?? ''])
  const secrets = values.secret === undefined ? [] : secretsIn(values.secret)
  return {
    settings: { protocol: linkProtocolVersion, machine, ...Object.fromEntries(named) },
    secrets: secrets.map((secret) => createHash('sha256').update(secret).digest('hex')),
    process: thisProcessId,
  }
}

/** For settings with several spellings: returns a value that is equal for all spellings. */
const normalizers: Readonly<Record<string, (value: never) => unknown>> = {
  servers: (list) =>
    parseServers('servers', list)
      .map(({ id, address }) => `${id}=${address}`)
      .sort(),
  discover: (list: string | string[]) => [...new Set(addressesIn(String(list).trim()))].sort(),
  listen: (address) => plainAddress(String(address)),
  advertise: (address) => plainAddress(String(address)),
  tls: (files: string | object) =>
    typeof files === 'string' ? files : Object.entries(files).sort(),
}

/** Compares two settings after normalizing. They are sent as the program has passed them. */
function isSameSetting(name: string, own: string, other: string | undefined): boolean {
  // `other` is undefined if its process runs the last release, and this setting is new.
  if (other === undefined || own === other) return true
  const convert = normalizers[name]
  if (convert === undefined || own === '' || other === '') return false
  const [one, two] = [own, other].map((json) => JSON.stringify(convert(JSON.parse(json) as never)))
  return one === two
}

/** Returns the name of a setting that differs; null if there is none. */
export function findDifferingSetting(own: SharedIdentity, other: SharedIdentity): string | null {
  const [name] =
    Object.entries(own.settings).find(
      ([one, json]) => !isSameSetting(one, json, other.settings[one]),
    ) ?? []
  const hasNoSecrets = own.secrets.length + other.secrets.length === 0
  const sharesSecret = own.secrets.some((secret) => other.secrets.includes(secret))
  return name ?? (hasNoSecrets || sharesSecret ? null : 'secret')
}
