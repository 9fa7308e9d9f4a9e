/** Generates docs/reference/api.md from the exports of the package and their doc comments. */
import ts from 'typescript'
import { meaningOf } from './explained.ts'
import { anchor, code, page, table, withFirst } from './markdown.ts'
import { isSettings, sectionOf } from './settings.ts'
import {
  checker,
  descriptionOf,
  type Export,
  entries,
  exported,
  isError,
  isMethod,
  parameterTypesOf,
  propertiesOf,
  signaturesOf,
  summaryOf,
  typeOf,
} from './sources.ts'

const opening = `This page lists the functions of the package, and the methods of the objects that
they return. Other pages have the [settings](settings.md), the [errors](errors.md) and
[the Raft core](core.md). Your editor shows the complete types and comments. Deprecated names,
\`kontiki/sim\` and \`kontiki/linearizability\` are left out.

\`kontiki/client\` has the same exports as \`kontiki\`, without those that run a server. An object
with the method \`close\` can usually be declared with \`await using\`, which calls that method at
the end of the block.`

/** Programs often read the fields of these types. Other types without methods are not listed. */
const records = [
  'HeldLock',
  'Slot',
  'Job',
  'JobRun',
  'StoreEntry',
  'CommandContext',
  'RunResult',
  'ServerEvents',
]

/** The sections that most readers look for come first. The others follow by name. */
const first = ['Keyspace', 'Store', 'MemberStore', 'Database']

/** Most programs need only these functions, so their entries begin with them. */
const usualFunctions = [
  'openStore',
  'connectStore',
  'defineDatabase',
  'defineMachine',
  'openCluster',
]

/** These types have methods, but only Kontiki or another library calls them. */
const skipped = [
  'ByteMachine',
  'ByteClient',
  'Machine',
  'DiskMachine',
  'FastifySessionStore',
  'KyselyDialect',
  'PrismaAdapter',
  'SessionStore',
  'Telemetry',
]

/** Programs do not call the methods of these types. A guide describes each type instead. */
const guides: Readonly<Record<string, string>> = {
  KeyvKontiki: 'adapters.md#caches-with-keyv',
  ReplicaStorage: 'raft.md#your-storage',
  ReplicaTransport: 'raft.md#your-transport',
}

function isListed(one: Export): boolean {
  if (!(one.symbol.flags & ts.SymbolFlags.Type) || isError(one) || isSettings(one)) return false
  if (skipped.includes(one.name)) return false
  return records.includes(one.name) || propertiesOf(typeOf(one)).some(isMethod)
}

/** Returns a call such as `put(key, value, settings?)`, and a link to its settings. */
function callOf(name: string, signature: ts.SignatureDeclaration): string {
  // A parameter `excess` only rejects further arguments, and `given` holds unchecked settings.
  const parameters = signature.parameters.filter(({ name }) => name.getText() !== 'excess')
  const names = parameters.map(({ name, dotDotDotToken, questionToken, initializer }) => {
    const shown = ts.isIdentifier(name) && name.text !== 'given' ? name.text : 'settings'
    return `${dotDotDotToken ? '...' : ''}${shown}${questionToken || initializer ? '?' : ''}`
  })
  const call = code(`${name}(${names.join(', ')})`)
  const words = parameterTypesOf(signature)
  const settings = exported.find((one) => isSettings(one) && words.includes(one.name))
  return settings ? `[${call}](settings.md#${anchor(sectionOf(settings.name))})` : call
}

/** Returns a type as it is written in the source, unless it is too long for a table. */
function shownType(node: ts.TypeNode | undefined): string {
  const text = (node?.getText() ?? '').replace(/readonly /g, '').replace(/\s+/g, ' ')
  if (text === '' || text === 'void' || text.length > 70) return ''
  const words: string[] = text.match(/\w+/g) ?? []
  const listed = exported.find((one) => words.includes(one.name) && isListed(one))
  return listed ? `[${code(text)}](#${anchor(listed.name)})` : code(text)
}

function rowOf(section: string, name: string, symbol: ts.Symbol): string[] {
  const meaning = meaningOf(section, name, descriptionOf(symbol)[0] ?? '')
  const [signature] = isMethod(symbol) ? signaturesOf(symbol) : []
  const { type } = (signature ?? symbol.declarations?.[0] ?? {}) as { type?: ts.TypeNode }
  const head = signature === undefined ? code(name) : callOf(name, signature)
  return [[head, shownType(type)].filter(Boolean).join(': '), meaning]
}

/** Describes each member in the first section that has it. Later sections refer to that one. */
function describe(one: Export, homes: Map<unknown, string>): string[] {
  const members = propertiesOf(typeOf(one)).filter(({ name }) => !name.startsWith('__@'))
  const homeOf = (member: ts.Symbol) => homes.get(member.declarations?.[0])
  const own = members.filter((member) => homeOf(member) === undefined)
  const bases = [...new Set(members.flatMap((member) => homeOf(member) ?? []))]
  for (const member of own) homes.set(member.declarations?.[0], one.name)
  const shared = bases.map((base) => {
    const lacking = propertiesOf(typeOf(exported.find(({ name }) => name === base) as Export))
      .filter((member) => homeOf(member) === base)
      .filter(({ name }) => !members.some((member) => member.name === name))
      .map(({ name }) => code(name))
    const except = lacking.length > 0 ? `, except ${lacking.join(', ')}` : ''
    return `[${base}](#${anchor(base)})${except}`
  })
  const inherited = shared.length > 0 ? `Has the members of ${shared.join(', and of ')}.` : ''
  const guide = guides[one.name] && `See [the guide](../guide/${guides[one.name]}).`
  const listed = guide
    ? []
    : own.map((it) => ({ name: it.name, row: rowOf(one.name, it.name, it) }))
  const rows: string[][] = []
  const repeats = new Map<string, string[]>()
  for (const { name, row } of listed) {
    // Unrelated types can declare the same member. A row without a meaning proves no such thing.
    const home = row[1] ? homes.get(row.join()) : undefined
    if (home === undefined) rows.push(row)
    else repeats.set(home, [...(repeats.get(home) ?? []), code(name)])
    homes.set(row.join(), home ?? one.name)
  }
  const repeated = [...repeats].map(
    ([home, names]) => `Has ${names.join(', ')} of [${home}](#${anchor(home)}).`,
  )
  return [
    `### ${one.name}`,
    [summaryOf(one.symbol), guide ?? inherited, ...repeated].filter(Boolean).join(' '),
    rows.length > 0 ? table(['member', 'meaning'], rows) : '',
  ]
}

/** Returns the number of a type's members that it does not declare itself. */
function inheritedCount(one: Export): number {
  const own = new Set<unknown>(one.symbol.declarations)
  const members = checker.getPropertiesOfType(typeOf(one))
  return members.filter(({ declarations }) => !own.has(declarations?.[0]?.parent)).length
}

function usualLinks(): string[] {
  return usualFunctions.map((name) => {
    const { entry } = exported.find((one) => one.name === name) as Export
    return `[${code(name)}](#${anchor(entry)})`
  })
}

function describeEntry(entry: string, homes: Map<unknown, string>): string[] {
  const own = exported.filter((one) => one.entry === entry)
  const values = own.filter(({ symbol }) => {
    return symbol.flags & (ts.SymbolFlags.Function | ts.SymbolFlags.Variable)
  })
  const types = withFirst(first, own.filter(isListed))
  // A base class is described before the classes that extend it, so it gets the shared members.
  const byInheritance = types.toSorted((a, b) => inheritedCount(a) - inheritedCount(b))
  const sections = new Map(byInheritance.map((one) => [one, describe(one, homes)]))
  if (values.length + types.length === 0) return []
  const ordered = withFirst(usualFunctions, values)
  const rows = ordered.map(({ name, symbol }) => rowOf(entry, name, symbol))
  return [
    `## ${entry}`,
    rows.length > 0 ? table(['export', 'meaning'], rows) : '',
    ...types.flatMap((one) => sections.get(one) ?? []),
  ]
}

export function apiPage(): string {
  const homes = new Map<unknown, string>()
  const sections = [...entries.keys()].flatMap((one) => describeEntry(one, homes))
  return page('API', [`Most programs need only ${usualLinks().join(', ')}.`, opening, ...sections])
}
