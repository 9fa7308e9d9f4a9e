/** Generates docs/reference/settings.md from the types of the settings and their doc comments. */
import type ts from 'typescript'
import { defaultClientOptions } from '../../../packages/kontiki/src/client/options.ts'
import { raftDefaults } from '../../../packages/kontiki/src/library/options.ts'
import { raftOptions } from '../../../packages/kontiki/src/raft/index.ts'
import { serviceOptions, snapshotOptions } from '../../../packages/kontiki/src/replica/index.ts'
import { meaningOf } from './explained.ts'
import { anchor, code, page, table, withFirst } from './markdown.ts'
import { sectionOf, sectionsOfFunctions, settingsTypes } from './sections.ts'
import {
  checker,
  descriptionOf,
  exported,
  isMethod,
  parameterTypesOf,
  propertiesOf,
  signaturesOf,
  typeOf,
} from './sources.ts'
import { typeText } from './type-text.ts'

const opening = `This page lists the settings of the library. [Command line](command-line.md) has
the flags of \`kontiki serve\`.

A setting whose name ends in \`Ms\` takes milliseconds, and one with \`Bytes\` in its name takes
bytes. The settings of servers and clients also accept [strings](command-line.md#accepted-forms)
such as \`'5s'\` and \`'64 MiB'\`. A setting that is \`undefined\` counts as omitted. A function
that opens a server or a client throws an \`OptionError\` for an unknown setting, and so do
the calls of a queue. Other calls ignore an unknown setting, with a warning.`

/** Most programs need only these settings of `openStore`, so they have a list of their own. */
const usualSettings = ['dataDir', 'discover', 'secret', 'listen', 'machines', 'size', 'timeoutMs']

/** Settings of `openStore` that are objects of further options, with the defaults of those. */
const groups: Readonly<Record<string, object>> = {
  raft: raftOptions(raftDefaults),
  service: serviceOptions(),
  snapshots: snapshotOptions(),
  client: defaultClientOptions,
  connections: {},
}

/** The other options of `raft` are for the developers of Kontiki. */
const usualRaftOptions =
  /^(election|adaptive|campaigns|heartbeat|diskStall|lease|offer|command|uncommitted|reads|held)/

function settingsOf(section: string): ts.Symbol[] {
  const types = settingsTypes.filter((one) => sectionOf(one.name) === section)
  const all = types.flatMap((one) => propertiesOf(typeOf(one)))
  const described = all.filter((setting) => descriptionOf(setting).length > 0)
  return [...described, ...all].filter(({ name }, i, sorted) => {
    return sorted.findIndex((other) => other.name === name) === i
  })
}

/** Settings for which an overload of the function accepts more than their declared type. */
const widerTypes: Readonly<Record<string, string>> = { 'openStore.thread': '`boolean | URL`' }

function itemOf(section: string, setting: ts.Symbol): string {
  const text = meaningOf(section, setting.name, descriptionOf(setting).join(' '))
  const { name } = setting
  if (name in groups) return `- ${code(name)}: ${text} See [Tuning](#${name}).`
  const type = widerTypes[`${section}.${name}`] ?? typeText(setting, 'settings.md')
  return `- ${code(name)} (${type}): ${text}`
}

/** Settings with the same name and comment are one setting, also in unrelated types. */
function keyOf(setting: ts.Symbol): string {
  return [setting.name, ...descriptionOf(setting)].join(' ')
}

/** Returns the most similar earlier section, if this one has most of its settings. */
function baseOf(section: string, homes: Map<unknown, string>): string | undefined {
  const keys = settingsOf(section).map(keyOf)
  const similarity = (other: string): number => {
    return settingsOf(other).reduce((sum, one) => sum + (keys.includes(keyOf(one)) ? 1 : -1), 0)
  }
  const similar = [...new Set(homes.values())].filter((other) => similarity(other) > 0)
  return similar.sort((a, b) => similarity(b) - similarity(a))[0]
}

/** Describes each setting in the first section that has it. Later sections refer to that one. */
function describe(section: string, homes: Map<unknown, string>): string[] {
  const own: ts.Symbol[] = []
  const shared = new Map<string, string[]>()
  const base = baseOf(section, homes)
  const inBase = base === undefined ? [] : settingsOf(base).map(keyOf)
  for (const setting of settingsOf(section)) {
    const key = keyOf(setting)
    const home = (inBase.includes(key) ? base : homes.get(key)) ?? section
    if (!homes.has(key)) homes.set(key, home)
    if (home === section) own.push(setting)
    else shared.set(home, [...(shared.get(home) ?? []), setting.name])
  }
  const inherited = [...shared].map(([home, names]) => sharedWith(home, names))
  const introduction = [usersOf(section), ...inherited].join(' ').trim()
  return [`## ${section}`, introduction, ...listsOf(section, own)]
}

function listsOf(section: string, settings: readonly ts.Symbol[]): string[] {
  const listOf = (some: readonly ts.Symbol[]) => some.map((one) => itemOf(section, one)).join('\n')
  if (section !== 'openStore') return [listOf(settings)]
  const ordered = withFirst(usualSettings, settings)
  return [
    'Most programs need only these settings:',
    listOf(ordered.slice(0, usualSettings.length)),
    '### Further settings',
    listOf(ordered.slice(usualSettings.length)),
  ]
}

/** Returns a sentence that names the functions and methods that take a type of settings. */
function usersOf(type: string): string {
  const members = exported.flatMap((one) => [one.symbol, ...propertiesOf(typeOf(one))])
  const users = members.filter(isMethod).filter((method) => {
    return signaturesOf(method).some((signature) => parameterTypesOf(signature).includes(type))
  })
  const names = [...new Set(users.map(({ name }) => code(name)))]
  if (names.length === 0) return ''
  return names.length > 6 ? 'Used by many calls.' : `Used by ${names.join(', ')}.`
}

function sharedWith(home: string, names: readonly string[]): string {
  const link = `[${home}](#${anchor(home)})`
  const others = settingsOf(home).flatMap(({ name }) => (names.includes(name) ? [] : name))
  if (others.length === 0) return `Extends ${link}.`
  if (others.length >= names.length) return `Has ${names.map(code).join(', ')} of ${link}.`
  return `Has the settings of ${link}, except ${others.map(code).join(', ')}.`
}

/** For options without a doc comment of their own. */
const otherMeanings: Readonly<Record<string, string>> = {
  electionTimeoutMaxMs: 'See `electionTimeoutMinMs`.',
  sessions: 'The [limits of sessions](../internals/sessions.md#limits).',
}

function shownDefault(name: string, value: unknown): string {
  if (typeof value === 'object' && value !== null) return ''
  if (typeof value !== 'number') return value === undefined ? '' : String(value)
  if (value === Number.MAX_SAFE_INTEGER) return 'none'
  if (name.includes('Bytes') && value % 2 ** 20 === 0) return `${value / 2 ** 20} MiB`
  return value.toLocaleString('en')
}

function describeGroup([name, defaults]: [string, object]): string[] {
  const setting = settingsOf('openStore').find((one) => one.name === name) as ts.Symbol
  const rows = propertiesOf(checker.getTypeOfSymbol(setting))
    .filter((option) => name !== 'raft' || usualRaftOptions.test(option.name))
    .map((option) => {
      const usual = shownDefault(option.name, defaults[option.name as keyof object])
      const [text = otherMeanings[option.name] ?? ''] = descriptionOf(option)
      const meaning = usual === '' ? text : text.replace(/ Default: .*?(\.$|\.(?= ))/, '')
      return [code(option.name), usual, meaningOf(name, option.name, meaning)]
    })
  return [`### ${name}`, table(['option', 'default', 'meaning'], rows)]
}

export function settingsPage(): string {
  // Small types come first, so each shared setting is described in the most general type.
  const others = settingsTypes
    .map(({ name }) => sectionOf(name))
    .sort((a, b) => settingsOf(a).length - settingsOf(b).length)
  const sections = new Set([...Object.keys(sectionsOfFunctions), ...others])
  const homes = new Map<unknown, string>()
  return page('Settings', [
    opening,
    ...[...sections].flatMap((section) => describe(section, homes)),
    '## Tuning',
    'Most programs need none of these options. Each table is the content of one setting of a ' +
      'server, as in `openStore({ raft: { heartbeatIntervalMs: 100 } })`. The setting `limits` ' +
      'of a client has the options of `client`.',
    ...Object.entries(groups).flatMap(describeGroup),
  ])
}
