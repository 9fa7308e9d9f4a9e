/** Generates docs/reference/settings.md from the types of the settings and their doc comments. */
import type ts from 'typescript'
import { raftDefaults } from '../../packages/kontiki/src/api/calls/index.ts'
import { defaultClientOptions } from '../../packages/kontiki/src/consensus/client/options.ts'
import { raftOptions } from '../../packages/kontiki/src/consensus/raft/index.ts'
import {
  serviceOptions,
  snapshotOptions,
} from '../../packages/kontiki/src/consensus/replica/index.ts'
import { callsOf, compareCalls } from './calls.ts'
import { meaningOf, shortened } from './explained.ts'
import { anchor, code, page, table, withFirst } from './markdown.ts'
import {
  generalHeadings,
  headingOf,
  sectionOf,
  sectionsOfFunctions,
  settingsTypes,
} from './sections.ts'
import { checker, descriptionOf, propertiesOf, typeOf } from './sources.ts'
import { typeText } from './type-text.ts'

const opening = `This page lists the settings of the library under the names of their calls.
Calls without settings of their own are listed under
[Reads and SQL statements](#reads-and-sql-statements), [Writes](#writes) and
[Other calls](#other-calls).
[Command line](command-line.md) has the flags of \`kontiki serve\`.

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

function linkTo(section: string): string {
  return `[${headingOf(section)}](#${anchor(headingOf(section))})`
}

const repeatedLengthMax = 160

/** A long description stands only in its `home`. Other sections have its start, and a link. */
function itemOf(section: string, setting: ts.Symbol, home = section): string {
  const { name } = setting
  const comment = descriptionOf(setting).join(' ')
  const whole = meaningOf(home, name, comment)
  const isLongRepeat = home !== section && whole === comment && comment.length > repeatedLengthMax
  const text = isLongRepeat ? `${shortened(comment)} See ${linkTo(home)}.` : whole
  if (name in groups) return `- ${code(name)}: ${text} See [Tuning](#${name}).`
  const type = widerTypes[`${section}.${name}`] ?? typeText(setting, 'settings.md')
  return `- ${code(name)} (${type}): ${text}`
}

/** Settings with the same name and comment are one setting, also in unrelated types. */
function keyOf(setting: ts.Symbol): string {
  return [setting.name, ...descriptionOf(setting)].join(' ')
}

/** Describes each setting in the first section that has it. Later sections only name it. */
function describeFunction(section: string, homes: Map<unknown, string>): string[] {
  const own: ts.Symbol[] = []
  const shared = new Map<string, string[]>()
  for (const setting of settingsOf(section)) {
    const key = keyOf(setting)
    const home = homes.get(key) ?? section
    homes.set(key, home)
    if (home === section) own.push(setting)
    else shared.set(home, [...(shared.get(home) ?? []), setting.name])
  }
  const inherited = [...shared].map(([home, names]) => {
    const list = names.map(code).join(', ')
    return `${code(section)} also has these settings of ${linkTo(home)}: ${list}.`
  })
  return [`## ${section}`, ...listsOf(section, own), ...inherited]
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

/** Pages link to these types by name, so each has a heading below that of its calls. */
const typesWithHeadings = ['KeyvSettings', 'SessionSettings', 'SocketIoSettings']

/** Lists all settings of a call, including those that its type inherits. */
function describeCall(type: string, homes: Map<unknown, string>): string[] {
  const items = settingsOf(type).map((one) => itemOf(type, one, homes.get(keyOf(one))))
  const calls =
    type in generalHeadings ? ` These calls take it: ${callsOf(type).map(code).join(', ')}.` : ''
  return [
    `## ${headingOf(type)}`,
    typesWithHeadings.includes(type) ? `### ${type}` : `The type is ${code(type)}.${calls}`,
    items.join('\n'),
  ]
}

/** Returns the sections of all calls that open no server and no client. */
function describeCalls(): string[] {
  const types = settingsTypes.map(({ name }) => name).filter((name) => sectionOf(name) === name)
  // The smallest type that has a setting is the most general one, and describes it in full.
  const homes = new Map<unknown, string>()
  for (const type of types.toSorted((a, b) => settingsOf(b).length - settingsOf(a).length)) {
    for (const setting of settingsOf(type)) homes.set(keyOf(setting), type)
  }
  const specific = types
    .filter((type) => !(type in generalHeadings))
    .sort((a, b) => compareCalls(headingOf(a), headingOf(b)))
  return [...Object.keys(generalHeadings), ...specific].flatMap((one) => describeCall(one, homes))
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
  const homes = new Map<unknown, string>()
  return page('Settings', [
    opening,
    ...Object.keys(sectionsOfFunctions).flatMap((section) => describeFunction(section, homes)),
    ...describeCalls(),
    '## Tuning',
    'Most programs need none of these options. Each table is the content of one setting of a ' +
      'server, as in `openStore({ raft: { heartbeatIntervalMs: 100 } })`. The setting `limits` ' +
      'of a client has the options of `client`.',
    ...Object.entries(groups).flatMap(describeGroup),
  ])
}
