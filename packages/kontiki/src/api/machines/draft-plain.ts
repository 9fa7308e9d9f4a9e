/** Removes the views from a value that leaves a draft: a result, or the input of a clone. */
import { isContext } from './command-context.ts'
import { isDataPrototype } from './draft-content.ts'
import { indexesOf } from './draft-elements.ts'
import { type DraftNode, isObject } from './draft-node.ts'
import { define, flag, kindOf } from './state-objects.ts'

interface DraftOfValue {
  nodeOf(value: object): DraftNode | undefined
  changedNodes(): readonly DraftNode[]
}

/**
 * Returns a copy of `root` as the program sees it. With `mayShare`, and if the draft has no
 * changes, each view is simply replaced by its target.
 */
export function withoutViews(root: object, draft: DraftOfValue, mayShare: boolean): unknown {
  const copies = new Map<object, object>()
  let isUnchanged: boolean | undefined
  const plain = (value: unknown): unknown => {
    if (!isObject(value)) return value
    const node = draft.nodeOf(value)
    if (mayShare && node?.draft === (draft as object)) {
      isUnchanged ??= draft.changedNodes().length === 0
      if (isUnchanged) return node.target
    }
    const known = copies.get(value)
    if (known !== undefined) return known
    const copy = emptyCopyOf(value, node)
    if (copy !== null) copies.set(value, copy)
    return copy ?? value
  }
  const result = plain(root)
  // The loop also visits the copies that it adds.
  for (const [value, copy] of copies) fill(copy, value, plain)
  return result
}

/** Returns null for an object that cannot contain views, or whose content is hidden. */
function emptyCopyOf(value: object, node: DraftNode | undefined): object | null {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || isContext(value)) return {}
  const kind = node?.kind ?? kindOf(value)
  if (kind === 'Array') return []
  if (kind === 'Map') return new Map()
  if (kind === 'Set') return new Set()
  if (Object.prototype.toString.call(value) !== '[object Object]') return null
  return Object.create(isDataPrototype(prototype) ? {} : prototype)
}

function fill(copy: object, value: object, plain: (value: unknown) => unknown): void {
  if (Array.isArray(copy)) {
    const array = value as unknown[]
    for (const at of indexesOf(array)) copy[at] = plain(array[at])
    copy.length = array.length
  } else if (copy instanceof Map) {
    for (const [key, member] of value as Map<unknown, unknown>) copy.set(plain(key), plain(member))
  } else if (copy instanceof Set) {
    for (const member of value as Set<unknown>) copy.add(plain(member))
  } else {
    for (const key of Object.keys(value)) {
      define(copy, [key, plain((value as Record<string, unknown>)[key]), flag.all])
    }
  }
}
