/** Finds the calls that take a type of settings, and names them as a program writes them. */
import ts from 'typescript'
import {
  type Export,
  exported,
  isMethod,
  parameterTypesOf,
  propertiesOf,
  signaturesOf,
  typeOf,
} from './sources.ts'

/** The manual's variable for an object, if it is not the name of the object's type. */
const variables: Readonly<Record<string, string>> = {
  Keyspace: 'store',
  MemberStore: 'store',
  SimulatedStore: 'store',
  Database: 'db',
  DatabaseClient: 'db',
  DatabaseMember: 'db',
  Statements: 'db',
  InteractiveTransaction: 'tx',
  OpenTransaction: 'tx',
  ByteClient: 'client',
  DiskCalls: 'raw',
  KontikiReplica: 'replica',
  KontikiServer: 'server',
  SimulatedCluster: 'cluster',
}

/** The calls of these objects come first, in this order. */
const usualObjects = ['store', 'election', 'channel', 'queue', 'db', 'server', 'admin']

function takes(call: ts.Symbol, type: string): boolean {
  return signaturesOf(call).some((signature) => parameterTypesOf(signature).includes(type))
}

function callsOfExport(one: Export, type: string): string[] {
  if (isMethod(one.symbol)) return takes(one.symbol, type) ? [one.name] : []
  const variable = variables[one.name] ?? one.name.replace(/^./, (first) => first.toLowerCase())
  return propertiesOf(typeOf(one))
    .filter((member) => isMethod(member) && takes(member, type))
    .map(({ name }) => `${variable}.${name}`)
}

function constructorsOf(type: string): string[] {
  return exported.flatMap(({ name, symbol }) => {
    const construction = symbol.members?.get(ts.InternalSymbolName.Constructor)
    return construction && takes(construction, type) ? `new ${name}` : []
  })
}

/** Orders calls by their object, and then by name. Functions come last. */
export function compareCalls(a: string, b: string): number {
  const rankOf = (call: string): number => {
    const rank = usualObjects.findIndex((object) => call.startsWith(`${object}.`))
    return rank === -1 ? usualObjects.length : rank
  }
  return rankOf(a) - rankOf(b) || a.localeCompare(b, 'en')
}

function findCalls(type: string): string[] {
  const calls = new Set(exported.flatMap((one) => callsOfExport(one, type)))
  // Where a function or a method takes the type, programs do not call the constructor.
  return calls.size > 0 ? [...calls].sort(compareCalls) : constructorsOf(type)
}

const found = new Map<string, readonly string[]>()

/** Returns the calls that take this type, such as `store.put`. */
export function callsOf(type: string): readonly string[] {
  const calls = found.get(type) ?? findCalls(type)
  found.set(type, calls)
  return calls
}
