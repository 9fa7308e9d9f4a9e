/**
 * The settings of all functions that open a server or a client, with one row per setting. A public
 * function calls {@link parseSettings} once, so that internal code gets only parsed values.
 */
import { checkNames } from '../../base/options.ts'
import { refuseDroppedCredentials } from './dropped-credentials.ts'
import { warnOfOldRuntime } from './runtime.ts'
import * as parse from './values.ts'

/** Where a setting applies. Each public function accepts the settings of some scopes. */
type SettingScope = 'server' | 'client' | 'admin' | 'store' | 'member'

interface SettingRule {
  readonly of: readonly SettingScope[]
  /** Parses the value. Without a parser, the value is passed on, and checked where it is used. */
  readonly parse?: parse.Parser
  /** Processes share a member only if they have the same value for this setting. */
  readonly identifies?: true
}

const serverOnly: readonly SettingScope[] = ['server']
const clientOnly: readonly SettingScope[] = ['client']
const serverAndClients: readonly SettingScope[] = ['server', 'client', 'admin']

const settingRules: Readonly<Record<string, SettingRule>> = {
  values: { of: ['store'] },
  thread: { of: ['member'], parse: parse.booleanOrUrl },
  machines: { of: ['store'] },
  historyMs: { of: ['member'], parse: parse.duration },
  historyRevisions: { of: ['member'], parse: parse.number },
  quotaBytes: { of: ['member'], parse: parse.bytes },
  requestBytesMax: { of: ['member'], parse: parse.bytes },

  id: { of: serverOnly, identifies: true },
  servers: { of: serverAndClients, identifies: true },
  discover: { of: serverAndClients, identifies: true },
  size: { of: serverOnly, parse: parse.number, identifies: true },
  advertise: { of: serverOnly, identifies: true },
  replaceAfterMs: { of: serverOnly, parse: parse.duration },
  handOverTimeoutMs: { of: serverOnly, parse: parse.duration },
  clusterName: { of: serverOnly },
  insecure: { of: serverOnly, parse: parse.boolean },

  dataDir: { of: serverAndClients, parse: parse.path },
  bootstrap: { of: serverOnly, parse: parse.boolean },
  join: { of: serverOnly, parse: parse.boolean },
  joinToken: { of: serverOnly },
  rebuild: { of: serverOnly, parse: parse.boolean },
  storage: { of: serverOnly },
  stateMachine: { of: serverOnly },

  listen: { of: serverOnly, parse: parse.address, identifies: true },
  tls: { of: serverAndClients, identifies: true },
  secret: { of: serverAndClients },
  login: { of: ['client', 'admin'] },
  clusterId: { of: serverOnly, identifies: true },

  codecs: { of: ['server', 'client'] },
  timeoutMs: { of: ['server', 'client'], parse: parse.duration },
  session: { of: clientOnly, parse: parse.boolean },
  preferred: { of: clientOnly },
  signal: { of: serverAndClients, parse: parse.signal },
  trace: { of: clientOnly },
  telemetry: { of: ['server', 'client'] },

  limits: { of: clientOnly, parse: parse.group },
  raft: { of: serverOnly, parse: parse.group },
  service: { of: serverOnly, parse: parse.group },
  client: { of: serverOnly, parse: parse.group },
  segmentBytes: { of: serverOnly, parse: parse.bytes },
  reserveBytes: { of: serverOnly, parse: parse.bytes },
  connections: { of: serverOnly, parse: parse.group },
  snapshots: { of: serverOnly, parse: parse.group },
}

/** The public functions that take settings. */
type Opener = 'openServer' | 'openStore' | 'openClient' | 'connectStore' | 'openAdmin'

const scopesByOpener: Readonly<Record<Opener, readonly SettingScope[]>> = {
  openServer: ['server'],
  openStore: ['server', 'store', 'member'],
  openClient: ['client'],
  connectStore: ['client', 'store'],
  openAdmin: ['admin'],
}

/** The names of the settings that must be equal in all processes that share a member. */
export const identifyingSettings: readonly string[] = settingNamesWhere(
  (row) => row.identifies === true,
)

/** Returns the names of the settings that a function accepts. */
function settingNames(opener: Opener): string[] {
  return settingNamesWhere((row) => row.of.some((part) => scopesByOpener[opener].includes(part)))
}

/**
 * Returns a copy of the settings with strings such as `5s` parsed. Throws an `OptionError` for an
 * unknown name or an invalid string. `furtherNames` are settings that the caller checks itself,
 * such as `machine`.
 */
export function parseSettings<Settings>(
  opener: Opener,
  given: Settings,
  furtherNames: readonly string[] = [],
): Settings {
  warnOfOldRuntime()
  checkNames(opener, given, [...settingNames(opener), ...furtherNames])
  const settings = parseValues(given) as Settings & { readonly machine?: unknown }
  // For a store or a `machine`, the caller passes on only the settings' own properties.
  const isSpread = scopesByOpener[opener].includes('store') || settings.machine !== undefined
  refuseDroppedCredentials(opener, given as object, isSpread ? { ...settings } : settings)
  return settings
}

/** Like {@link parseSettings}, for a caller that has checked the names. */
export function parseValues<Settings>(given: Settings): Settings {
  const parsed = Object.entries(given as object).map(([name, value]) => {
    const parser = value === undefined ? undefined : settingRules[name]?.parse
    return [name, parser === undefined ? value : parser(value, name)]
  })
  // Keep the prototype, because the settings may inherit from an object with defaults.
  return Object.setPrototypeOf(Object.fromEntries(parsed), Object.getPrototypeOf(given))
}

function settingNamesWhere(matches: (row: SettingRule) => boolean): string[] {
  return Object.keys(settingRules).filter((name) => matches(settingRules[name] as SettingRule))
}
