/**
 * Methods for the view of an array that do what those of an array do, but without a trap for each
 * element. All other methods work through the traps.
 */
import type { ArrayNode } from './draft-array.ts'
import { ViewIterator } from './draft-iterator.ts'
import { absent, isObject, nodeBehind } from './draft-node.ts'

type Method = (this: unknown, ...given: never[]) => unknown
type Visit = (value: unknown, at: number, array: object) => unknown

/** The replacement of each method of `Array.prototype` that has one. */
export const quickMethods: Map<unknown, Method> = new Map()

/** Replaces a method of arrays by `quick`, for views on which `applies` holds. */
function replaceMethod<Given extends unknown[]>(
  name: keyof unknown[],
  quick: (node: ArrayNode, ...given: Given) => unknown,
  applies: (node: ArrayNode, given: readonly unknown[]) => boolean,
): void {
  const usual = Array.prototype[name] as (...given: unknown[]) => unknown
  quickMethods.set(usual, function (this: unknown, ...given: unknown[]) {
    const node = (isObject(this) ? nodeBehind(this) : undefined) as ArrayNode | undefined
    if (node?.kind === 'Array' && applies(node, given)) return quick(node, ...(given as Given))
    return usual.apply(this, given)
  })
}

const canMove = (node: ArrayNode): boolean =>
  node.content === null && Object.isExtensible(node.target)

function push(node: ArrayNode, ...added: unknown[]): number {
  for (const value of added) node.setElement(node.length, value)
  return node.length
}

function unshift(node: ArrayNode, ...added: unknown[]): number {
  node.splice(0, 0, added)
  return node.length
}

function splice(node: ArrayNode, ...given: unknown[]): unknown[] {
  const { length } = node
  const [start = 0, wanted = 0] = given.slice(0, 2).map((one) => Math.trunc(Number(one)) || 0)
  const from = start < 0 ? Math.max(0, length + start) : Math.min(start, length)
  const count = given.length === 1 ? length - from : Math.max(0, Math.min(wanted, length - from))
  return node.splice(from, count, given.slice(2))
}

replaceMethod('push', push, canMove)
replaceMethod('unshift', unshift, canMove)
replaceMethod('splice', splice, canMove)
replaceMethod('shift', (node) => splice(node, 0, 1)[0], canMove)
replaceMethod('pop', (node) => splice(node, -1, 1)[0], canMove)

function iterate(node: ArrayNode): Iterator<unknown> {
  let at = 0
  return new ViewIterator(() => {
    if (at >= node.length) return absent
    const value = node.elementAt(at++)
    return value === absent ? undefined : value
  })
}

replaceMethod('values', iterate, () => true)

/** Calls `visit` for each element but holes, until it returns true. Returns whether it has. */
function scan(node: ArrayNode, visit: (value: unknown, at: number) => boolean): boolean {
  for (let at = 0, { length } = node; at < length; at++) {
    const value = node.elementAt(at)
    if (value !== absent && visit(value, at)) return true
  }
  return false
}

/** Like {@link scan}, but a hole counts as undefined. Returns the position, or -1. */
function findIndex(node: ArrayNode, test: Visit): number {
  for (let at = 0, { length } = node; at < length; at++) {
    const value = node.elementAt(at)
    if (test(value === absent ? undefined : value, at, node.view)) return at
  }
  return -1
}

const scans: Record<string, (node: ArrayNode, visit: Visit) => unknown> = {
  findIndex,
  find(node, test) {
    let last: unknown
    const isWanted: Visit = (value, at, array) => {
      last = value
      return test(value, at, array)
    }
    return findIndex(node, isWanted) < 0 ? undefined : last
  },
  some: (node, test) => scan(node, (value, at) => Boolean(test(value, at, node.view))),
  every: (node, test) => !scan(node, (value, at) => !test(value, at, node.view)),
  forEach(node, visit) {
    scan(node, (value, at) => {
      visit(value, at, node.view)
      return false
    })
  },
  filter(node, test) {
    const kept: unknown[] = []
    scan(node, (value, at) => {
      if (test(value, at, node.view)) kept.push(value)
      return false
    })
    return kept
  },
  map(node, convert) {
    const converted = new Array(node.length)
    scan(node, (value, at) => {
      converted[at] = convert(value, at, node.view)
      return false
    })
    return converted
  },
}

for (const [name, quick] of Object.entries(scans)) {
  replaceMethod(
    name as 'map',
    quick,
    (_, given) => given.length === 1 && typeof given[0] === 'function',
  )
}

function reduce(
  node: ArrayNode,
  add: (sum: unknown, ...rest: Parameters<Visit>) => unknown,
  first: unknown,
): unknown {
  let sum = first
  scan(node, (value, at) => {
    sum = add(sum, value, at, node.view)
    return false
  })
  return sum
}

replaceMethod('reduce', reduce, (_, given) => given.length === 2 && typeof given[0] === 'function')
