/**
 * The settings of all functions that open a server or a client, with one row for each. A public
 * function calls {@link parseSettings} once. The code below it receives values, and no strings.
 */
import { checkNames } from '../base/options.ts'
import { warnOfOldRuntime } from './runtime.ts'
import * as parse from './values.ts'

/** A part of the library that has settings. A store's member is a `server` and a `store`. */
type Part = 'server' | 'client' | 'admin' | 'store' | 'member'

interface Row {
  readonly of: readonly Part[]
  /** Parses the value. Without a parser, the value is passed on, and checked where it is used. */
  readonly parse?: parse.Parser
  /** Processes share a member only if they have the same value for this setting. */
  readonly identifies?: true
}

const server: readonly Part[] = ['server']
const client: readonly Part[] = ['client']
const all: readonly Part[] = ['server', 'client', 'admin']

const rows: Readonly<Record<string, Row>> = {
  values: { of: ['store'] },
  thread: { of: ['member'], parse: parse.boolean },
  machines: { of: ['store'] },
  historyMs: { of: ['member'], parse: parse.duration },
  historyRevisions: { of: ['member'], parse: parse.number },
  quotaBytes: { of: ['member'], parse: parse.bytes },
  requestBytesMax: { of: ['member'], parse: parse.bytes },

  id: { of: server, identifies: true },
  servers: { of: all, identifies: true },
  discover: { of: all, identifies: true },
  size: { of: server, parse: parse.number, identifies: true },
  advertise: { of: server, identifies: true },
  replaceAfterMs: { of: server, parse: parse.duration },
  handOverTimeoutMs: { of: server, parse: parse.duration },
  clusterName: { of: server },
  insecure: { of: server, parse: parse.boolean },

  dataDir: { of: all, parse: parse.path },
  bootstrap: { of: server, parse: parse.boolean },
  join: { of: server, parse: parse.boolean },
  joinToken: { of: server },
  rebuild: { of: server, parse: parse.boolean },
  refill: { of: server, parse: parse.boolean },
  storage: { of: server },
  stateMachine: { of: server },

  listen: { of: server, parse: parse.address, identifies: true },
  tls: { of: all, identifies: true },
  secret: { of: all },
  login: { of: ['client', 'admin'] },
  clusterId: { of: server, identifies: true },

  codecs: { of: ['server', 'client'] },
  timeoutMs: { of: ['server', 'client'], parse: parse.duration },
  session: { of: client, parse: parse.boolean },
  preferred: { of: client },
  signal: { of: all, parse: parse.signal },
  trace: { of: client },
  telemetry: { of: ['server', 'client'] },

  limits: { of: client, parse: parse.group },
  raft: { of: server, parse: parse.group },
  service: { of: server, parse: parse.group },
  client: { of: server, parse: parse.group },
  segmentBytes: { of: server, parse: parse.bytes },
  reserveBytes: { of: server, parse: parse.bytes },
  connections: { of: server, parse: parse.group },
  snapshots: { of: server, parse: parse.group },
}

/** The public functions that take settings. */
export type Opener = 'openServer' | 'openStore' | 'openClient' | 'connectStore' | 'openAdmin'

const partsOf: Readonly<Record<Opener, readonly Part[]>> = {
  openServer: ['server'],
  openStore: ['server', 'store', 'member'],
  openClient: ['client'],
  connectStore: ['client', 'store'],
  openAdmin: ['admin'],
}

/** The names of the settings that must be equal in all processes that share a member. */
export const identifyingSettings: readonly string[] = namesWhere((row) => row.identifies === true)

/** Returns the names of the settings that a function accepts. */
function settingNames(opener: Opener): string[] {
  return namesWhere((row) => row.of.some((part) => partsOf[opener].includes(part)))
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
  return parseValues(given)
}

/** Like {@link parseSettings}, for a caller that has checked the names. */
export function parseValues<Settings>(given: Settings): Settings {
  const parsed = Object.entries(given as object).map(([name, value]) => {
    const parser = value === undefined ? undefined : rows[name]?.parse
    return [name, parser === undefined ? value : parser(value, name)]
  })
  // Keep the prototype, because the settings may inherit from an object with defaults.
  return Object.setPrototypeOf(Object.fromEntries(parsed), Object.getPrototypeOf(given))
}

function namesWhere(matches: (row: Row) => boolean): string[] {
  return Object.keys(rows).filter((name) => matches(rows[name] as Row))
}
