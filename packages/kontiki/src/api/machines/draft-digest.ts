/**
 * The digest of a draft's changes. It costs only as much as the changes, and is the sum of a hash
 * for each place whose value differs from the state.
 *
 * It describes the difference, not the steps that have made it. So a deploy can rewrite a command
 * without a new version: the order of assignments does not count, and an object that is replaced by
 * a changed copy counts like one that is changed in place. Like the hash of a whole state, it
 * ignores attributes, the order of properties, and properties that are undefined or NaN.
 */
import { crc32 } from '../settings/index.ts'
import type { Draft } from './draft.ts'
import { ArrayNode } from './draft-array.ts'
import {
  arrayDifference,
  type Elements,
  elementsOfArray,
  elementsOfNode,
} from './draft-array-difference.ts'
import { type Collection, CollectionNode } from './draft-collection.ts'
import { timeOf } from './draft-copies.ts'
import { Identities } from './draft-identity.ts'
import { absent, type DraftNode, isObject } from './draft-node.ts'
import { ObjectNode } from './draft-object.ts'
import { hashOfPrimitive, mixHash, quickHashOfText } from './hashing.ts'
import { classNameOf, isBytesKind, kindOf, type ObjectKind } from './state-objects.ts'
import type { Path } from './state-paths.ts'

/** Returns 0 if the draft leaves the state as it is. */
export function digestOfChanges(draft: Draft): number {
  return new ChangeDigest(draft, null).sum()
}

/** Returns a place at which two drafts of one state differ; null if there is none. */
export function placeOfDifference(one: Draft, other: Draft): Path | null {
  const [first, second] = [one, other].map((draft) => {
    const places = new Map<number, Path>()
    new ChangeDigest(draft, places).sum()
    return places
  }) as [Map<number, Path>, Map<number, Path>]
  for (const [hash, path] of first) if (!second.has(hash)) return path
  for (const [hash, path] of second) if (!first.has(hash)) return path
  return null
}

/** An object that the run has created, with the object that was in its place. */
interface Replacement extends Path {
  readonly before: unknown
}

const marks = { deleted: 1, appended: 2, emptied: 3, resized: 4, existing: 5, repeated: 6 }

type Properties = Readonly<Record<string | symbol, unknown>>

class ChangeDigest {
  readonly #draft: Draft
  readonly #places: Map<number, Path> | null
  readonly #identities = new Identities()
  #created: Map<object, Replacement> | null = null
  #sum = 0

  /** `places` gets each hash of the sum, with its place. */
  constructor(draft: Draft, places: Map<number, Path> | null) {
    this.#draft = draft
    this.#places = places
  }

  sum(): number {
    for (const node of this.#draft.changedNodes()) this.#addNode(node)
    // The loop also visits the objects that it adds.
    for (const [after, replacement] of this.#created ?? []) this.#addCreated(replacement, after)
    return this.#sum
  }

  #addNode(node: DraftNode): void {
    const { target, content, kind } = node
    if (node instanceof CollectionNode) this.#addCollectionNode(node)
    if (!(node instanceof ObjectNode || node instanceof CollectionNode)) {
      this.#addContent(node, kind, target, node.view)
    }
    if (content !== null) {
      this.#addContent(node, kind === 'Array' ? kind : 'Object', target, content)
    } else if (node instanceof ObjectNode) {
      if (node instanceof ArrayNode) this.#addElements(node, node.target, elementsOfNode(node))
      if (node.changes === null) return
      const { updated, appended } = node.changes
      for (const [key, value] of updated) {
        if (!appended.has(key)) this.#addProperty(node, target, key, value)
      }
      for (const [key, value] of appended) this.#addProperty(node, target, key, value)
    }
  }

  #addCreated(path: Replacement, after: object): void {
    const kind = kindOfValue(after)
    const isSameKind = isObject(path.before) && kindOfValue(path.before) === kind
    if (!isSameKind) this.#add(path, '', 'property', quickHashOfText(kind ?? ''))
    if (kind !== null) this.#addContent(path, kind, isSameKind ? path.before : null, after)
  }

  /** Adds the difference between two objects of one kind. `before` is null for an empty one. */
  #addContent(path: Path, kind: ObjectKind, before: unknown, after: object): void {
    if (kind === 'Object') {
      const former = before as object | null
      for (const key of Object.keys(after)) {
        this.#addProperty(path, former, key, (after as Properties)[key])
      }
      for (const key of former === null ? [] : Object.keys(former)) {
        if (!Object.hasOwn(after, key)) this.#addProperty(path, former, key, absent)
      }
    } else if (kind === 'Array') {
      const former = (before ?? []) as unknown[]
      this.#addElements(path, former, elementsOfArray(after as unknown[], former))
    } else if (kind === 'Date') {
      const time = timeOf(after)
      this.#addValue(path, '', 'property', before === null ? absent : timeOf(before as Date), time)
    } else if (!isBytesKind(kind)) {
      this.#addEntries(path, (before ?? new Map()) as Collection, after as Collection, kind)
    } else if (before === null || Buffer.compare(before as Uint8Array, after as Uint8Array) !== 0) {
      this.#add(
        path,
        '',
        'property',
        mixHash(crc32(after as Uint8Array, 0), (after as Uint8Array).length),
      )
    }
  }

  #addProperty(path: Path, former: object | null, key: string | symbol, value: unknown): void {
    const before =
      former !== null && Object.hasOwn(former, key) ? (former as Properties)[key] : absent
    this.#addValue(path, key, 'property', orAbsent(before), orAbsent(value))
  }

  #addElements(path: Path, before: readonly unknown[], after: Elements): void {
    const isSame = (one: unknown, other: unknown) => this.#isSame(orAbsent(one), orAbsent(other))
    const { shift, keptAtEnd, positions } = arrayDifference(before, after, isSame)
    if (after.length !== before.length || shift !== 0) {
      const layout = mixHash(mixHash(mixHash(marks.resized, after.length), shift), keptAtEnd)
      this.#add(path, 'length', 'property', layout)
    }
    for (const at of positions) {
      const index = at + shift
      this.#addValue(path, index, 'property', orAbsent(before[index]), orAbsent(after.at(at)))
    }
  }

  #addCollectionNode(node: CollectionNode): void {
    const { target, changes, kind } = node
    if (node.isCleared || node.size === 0) {
      this.#addEntries(node, target, node.view, kind)
      return
    }
    for (const [key, value] of changes.updated) {
      if (value !== absent) this.#addEntry(node, target, key, value, null)
      else if (!changes.appended.has(key)) this.#add(node, key, 'get', marks.deleted)
    }
    let count = 0
    for (const [key, value] of changes.appended) this.#addEntry(node, target, key, value, count++)
  }

  /** The keys count as appended from the first one that does not follow the former order. */
  #addEntries(path: Path, before: Collection, after: Collection, kind: 'Map' | 'Set'): void {
    if (after.size === 0) {
      if (before.size > 0) this.#add(path, 'size', 'property', marks.emptied)
      return
    }
    const [formerKeys, keptKeys] = [before.keys(), new Set<unknown>()]
    let appendedCount = 0
    for (const [given, value] of after.entries()) {
      const key = this.#draft.targetOf(given)
      if (before.has(key)) keptKeys.add(key)
      const isInPlace = appendedCount === 0 && before.has(key) && skipsTo(formerKeys, key)
      const place = isInPlace ? null : appendedCount++
      this.#addEntry(path, before, key, kind === 'Map' ? value : undefined, place)
    }
    for (const key of before.keys()) {
      if (!keptKeys.has(key)) this.#add(path, key, 'get', marks.deleted)
    }
  }

  /** `place` is the position among the appended keys; null for a key that has kept its position. */
  #addEntry(
    path: Path,
    before: Collection,
    key: unknown,
    value: unknown,
    place: number | null,
  ): void {
    const former = 'get' in before ? before.get(key) : undefined
    if (place !== null && isObject(key)) {
      this.#addValue(path, place, 'keys', absent, this.#draft.knownView(key))
      this.#addValue(path, place, 'values', former, value)
      return
    }
    if (place !== null) this.#add(path, key, 'get', mixHash(marks.appended, place))
    this.#addValue(path, key, 'get', former, value)
  }

  /** `before` is a value of the state, and `after` one as the program sees it. */
  #addValue(parent: Path, step: unknown, via: Path['via'], before: unknown, after: unknown): void {
    if (this.#isSame(before, after)) return
    if (!isObject(after)) {
      this.#add(parent, step, via, after === absent ? marks.deleted : hashOfPrimitive(after))
      return
    }
    const node = this.#draft.nodeOf(after)
    const known = this.#created?.get(after)
    if (node !== undefined) {
      this.#add(parent, step, via, mixHash(marks.existing, this.#identities.hashOfObject(node)))
    } else if (known !== undefined) {
      this.#add(parent, step, via, mixHash(marks.repeated, this.#identities.hashOfPath(known)))
    } else {
      this.#created ??= new Map()
      this.#created.set(after, { parent, step, via, hash: null, before })
    }
  }

  #isSame(before: unknown, after: unknown): boolean {
    if (!isObject(after)) return before === after || Object.is(before, after)
    const node = isObject(before) ? this.#draft.nodeOf(after) : undefined
    return node !== undefined && this.#identities.areAlike(node.target, before as object)
  }

  #add(parent: Path, step: unknown, via: Path['via'], value: number): void {
    const identities = this.#identities
    const place = mixHash(identities.hashOfPath(parent), identities.hashOfStep(step))
    const hash = mixHash(place, value)
    this.#sum = (this.#sum + hash) | 0
    this.#places?.set(hash, step === '' ? parent : { parent, step, via, hash: null })
  }
}

function orAbsent(value: unknown): unknown {
  return value === undefined || Number.isNaN(value) ? absent : value
}

/** Returns null for an instance of a class, which the commit refuses. */
function kindOfValue(value: object): ObjectKind | null {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) return 'Object'
  if (prototype === Array.prototype) return 'Array'
  const kind = kindOf(value)
  return (classNameOf(prototype) ?? kind) === kind ? kind : null
}

/** Advances an iterator past a key. Returns false if the key does not come. */
function skipsTo(keys: Iterator<unknown>, wanted: unknown): boolean {
  for (let next = keys.next(); next.done !== true; next = keys.next()) {
    if (Object.is(next.value, wanted)) return true
  }
  return false
}
