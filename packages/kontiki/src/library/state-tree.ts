/**
 * Format 1 of the default snapshot, which every release reads: the state as JSON. Maps and Sets
 * become objects with a single key, `$map` or `$set`. Objects with a key that begins with `$` are
 * stored as a list, so that they are not mistaken for one of these.
 */
import { flag, hasIdentity, type ObjectParts, partsOf, Unsupported } from './state-objects.ts'

/** The depth of JSON that every release reads. */
const depthMax = 200

/** Ends the walk at the first value that this format would change. */
const notATree = new Error('the state needs format 2')

/** Returns the state in format 1; null if that would not restore it exactly. */
export function encodeTree(state: unknown): Uint8Array[] | null {
  try {
    return [new TextEncoder().encode(JSON.stringify(plain(state, depthMax, new Set())))]
  } catch (error) {
    if (error === notATree) return null
    throw error
  }
}

export function decodeTree(chunks: Iterable<Uint8Array>): unknown {
  const text = Buffer.concat([...chunks]).toString()
  return text === '' ? undefined : restored(JSON.parse(text))
}

function plain(value: unknown, depth: number, seen: Set<unknown>): unknown {
  if (!hasIdentity(value)) {
    if (isJsonPrimitive(value)) return value
    throw notATree
  }
  const parts = partsOf(value)
  if (seen.has(value) || parts instanceof Unsupported || !isOrdinary(parts)) throw notATree
  seen.add(value)
  const { kind, items, properties } = parts
  const isList = kind === 'Object' && properties.some(([key]) => key.startsWith('$'))
  const left = depth - (kind === 'Map' || isList ? 3 : kind === 'Set' ? 2 : 1)
  if (left < 0) throw notATree
  const inner = (member: unknown): unknown => plain(member, left, seen)
  if (kind === 'Array') return (value as unknown[]).map(inner)
  if (kind === 'Set') return { $set: items.map(inner) }
  if (kind === 'Map') {
    return { $map: Array.from(value as Map<unknown, unknown>, (entry) => entry.map(inner)) }
  }
  const members = properties.map(([key, member]) => [key, inner(member)] as const)
  return isList ? { $object: members } : Object.fromEntries(members)
}

/** Whether JSON preserves a value that has no identity. */
export function isJsonPrimitive(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0)
  return value === null || typeof value === 'string' || typeof value === 'boolean'
}

/** Whether an object is as a literal, `new Map(entries)` or `new Set(values)` would create it. */
function isOrdinary({ kind, prototype, properties, isExtensible }: ObjectParts): boolean {
  if (kind === 'Date' || prototype !== undefined || !isExtensible) return false
  if (kind === 'Map' || kind === 'Set') return properties.length === 0
  return properties.every(([key, value, flags], at) => {
    if (kind === 'Object' || key !== 'length') return flags === flag.all
    // The length follows the elements, and precedes other properties.
    return value === at && at === properties.length - 1 && flags === flag.writable
  })
}

function restored(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(restored)
  const { $map, $set, $object } = value as Readonly<Record<string, unknown[] | undefined>>
  if ($map !== undefined) return new Map($map.map(restored) as [unknown, unknown][])
  if ($set !== undefined) return new Set($set.map(restored))
  const entries = ($object as [string, unknown][] | undefined) ?? Object.entries(value)
  return Object.fromEntries(entries.map(([name, member]) => [name, restored(member)]))
}
