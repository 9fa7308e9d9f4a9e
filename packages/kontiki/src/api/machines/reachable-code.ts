/**
 * Finds the functions that a function refers to, directly or through others, without running any of
 * them. JavaScript hides the variables of a closure, so V8's inspector reads them.
 *
 * The search follows names in the source. So it misses a method of the state, a function in a Map,
 * and one that is assigned after the search. Without an inspector, as on Bun, it finds no helper.
 */
import { types } from 'node:util'

/** What one function contributes to a search. */
interface Code {
  /** The source, without comments. */
  readonly source: string
  readonly callees: readonly object[]
}

/** The inspector's copy of the variables of one scope. */
interface Scope {
  readonly description: string
  readonly object: object
}

/** The search ends after this many functions, each of which takes about half a millisecond. */
const functionsMax = 100

/** The most objects and functions that are followed from the source of one function. */
const valuesMax = 500

/** Matches a comment. The white space before it rules out a URL in a string. */
const commentPattern = /\s\/\/[^\n]*|\s\/\*.*?\*\//gs

/** Matches the source of a built-in function. That of `Date` would look like a call of it. */
const nativePattern = /^function [^{]*\{\s*\[native code\]\s*\}$/

/** The inspector evaluates code in the main context, which shares only Node's modules with ours. */
const boxExpression = "process.getBuiltinModule('node:inspector')[Symbol.for('kontiki.box')]"

const codes = new WeakMap<object, Code>()

/** Returns the source of `root`, and then those of the functions that it reaches, nearest first. */
export function reachableSources(root: object): string[] {
  const found = new Set([root])
  const sources: string[] = []
  for (const one of found) {
    const code = codes.get(one) ?? readCode(one)
    codes.set(one, code)
    if (sources.push(code.source) === functionsMax) break
    for (const callee of code.callees) found.add(callee)
  }
  return sources
}

function readCode(fn: object): Code {
  const text = Function.prototype.toString.call(fn)
  const source = nativePattern.test(text) ? '' : text.replace(commentPattern, ' ')
  try {
    return { source, callees: findCallees(fn, source) }
  } catch {
    // Other runtimes, and Node's permission model, have no inspector.
    return { source, callees: [] }
  }
}

/** Follows each name in the source, as a variable and as a property of what it has found. */
function findCallees(fn: object, source: string): object[] {
  const names = new Set(['prototype', ...(source.match(/[\p{ID_Continue}$]+/gu) ?? [])])
  const { scopes, bound } = inspectFunction(fn)
  const values = new Set<object>([fn])
  const add = (value: unknown): void => {
    const isObject = Object(value) === value && !types.isProxy(value)
    if (isObject && values.size < valuesMax) values.add(value as object)
  }
  const members: unknown[] = []
  const addWithMembers = (value: unknown, isIndexed: boolean): void => {
    add(value)
    if (values.has(value as object)) members.push(...membersOf(value as object, isIndexed))
  }
  for (const value of bound) addWithMembers(value, false)
  for (const name of names) {
    const scope = scopes.find(({ object }) => Object.hasOwn(object, name))
    if (scope) addWithMembers(read(scope.object, name), source.includes(`${name}[`))
  }
  let followed = 0
  for (const owner of values) {
    for (const name of names) addWithMembers(read(owner, name), source.includes(`.${name}[`))
    add(Object.getPrototypeOf(owner))
    if (++followed < values.size) continue
    // The rows of a large table come last, so that they displace no helper.
    members.filter(isFunction).forEach(add)
    members.splice(0).forEach(add)
  }
  return [...values].filter(isFunction)
}

function isFunction(value: unknown): boolean {
  return typeof value === 'function'
}

/** Returns the first elements of an array, or values of an object that the source indexes. */
function membersOf(owner: object, isIndexed: boolean): unknown[] {
  if (Array.isArray(owner)) return owner.slice(0, valuesMax)
  const keys = isIndexed && !ArrayBuffer.isView(owner) ? Object.keys(owner) : []
  return keys.slice(0, valuesMax).map((key) => read(owner, key))
}

/** Returns an own property, or its getter. Only the getter of a module's export is called. */
function read(owner: object, name: string): unknown {
  const { value, get } = Object.getOwnPropertyDescriptor(owner, name) ?? {}
  if (get === undefined) return value
  const isModule = '__esModule' in owner || Reflect.get(owner, Symbol.toStringTag) === 'Module'
  return isModule ? get.call(owner) : get
}

/** Returns a function's scopes, the innermost first, and the values that `bind` has put into it. */
function inspectFunction(fn: object): { scopes: Scope[]; bound: unknown[] } {
  const inspector = process.getBuiltinModule('node:inspector')
  const session = new inspector.Session()
  // A session of the same thread answers synchronously.
  const post = <Result>(method: string, params: object): Result => {
    let answer: unknown
    session.post(method, params, (_, result) => (answer = result))
    return answer as Result
  }
  type Remote = { readonly objectId?: string }
  const box: Record<string, unknown> = { fn }
  session.connect()
  Reflect.set(inspector, Symbol.for('kontiki.box'), box)
  try {
    const expression = `${boxExpression}.fn`
    const { result } = post<{ result: Remote }>('Runtime.evaluate', { expression, silent: true })
    const { internalProperties } = post<{ internalProperties: { name: string; value: Remote }[] }>(
      'Runtime.getProperties',
      { objectId: result.objectId, ownProperties: true },
    )
    for (const { name, value } of internalProperties) {
      if (value.objectId === undefined || !/Scopes|Target|Bound/.test(name)) continue
      const functionDeclaration = `function () { ${boxExpression}['${name}'] = this }`
      post('Runtime.callFunctionOn', { objectId: value.objectId, functionDeclaration })
    }
  } finally {
    Reflect.deleteProperty(inspector, Symbol.for('kontiki.box'))
    session.disconnect()
  }
  const scopes = Array.from((box['[[Scopes]]'] ?? []) as Scope[])
  return {
    scopes: scopes.filter(({ description }) => description !== 'Global'),
    bound: [box['[[TargetFunction]]'], box['[[BoundThis]]'], box['[[BoundArgs]]']],
  }
}
