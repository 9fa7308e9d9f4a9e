/**
 * The views of a Map and a Set. Each is a real Map or Set with methods of its own. A proxy would
 * fail `util.types.isMap`, and lodash would then copy it as empty.
 */
import { inspect } from 'node:util'
import { hasOwnContent, stageOwnContent } from './draft-content.ts'
import { ViewIterator } from './draft-iterator.ts'
import { KeyChanges, unchanged } from './draft-keys.ts'
import {
  absent,
  DraftNode,
  type DraftOfNode,
  isObject,
  nodeKey,
  type StagedChange,
  type Store,
} from './draft-node.ts'
import { inspectView } from './draft-object.ts'
import { type Path, pathText } from './state-paths.ts'

export type Collection = Map<unknown, unknown> | Set<unknown>

/** A Set is handled like a Map whose values are all undefined. */
export class CollectionNode extends DraftNode<Collection> {
  readonly kind: 'Map' | 'Set'
  readonly view: Collection
  /** The keys are objects of the state, not their views. */
  readonly changes: KeyChanges<unknown> = new KeyChanges()
  /** Whether all keys of the target are deleted. */
  isCleared = false
  #addedCount = 0

  constructor(
    kind: 'Map' | 'Set',
    draft: DraftOfNode,
    target: Collection,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ) {
    super(draft, target, parent, step, via)
    this.kind = kind
    this.view = kind === 'Map' ? new MapView(this) : new SetView(this)
    draft.watch(this)
  }

  get size(): number {
    return (this.isCleared ? 0 : this.target.size) + this.#addedCount
  }

  has(given: unknown): boolean {
    const key = this.draft.targetOf(given)
    const changed = this.changes.find(key)
    return changed === unchanged ? !this.isCleared && this.target.has(key) : changed !== absent
  }

  get(given: unknown): unknown {
    const key = this.draft.targetOf(given)
    const changed = this.changes.find(key)
    if (changed !== unchanged) return changed === absent ? undefined : changed
    if (this.isCleared) return undefined
    return this.draft.view((this.target as Map<unknown, unknown>).get(key), this, key, 'get')
  }

  set(given: unknown, value: unknown): void {
    this.draft.changing(this)
    const exists = this.has(given)
    if (!exists) this.#addedCount += 1
    this.changes.set(this.draft.targetOf(given), value, exists)
  }

  delete(given: unknown): boolean {
    this.draft.changing(this)
    if (!this.has(given)) return false
    this.#addedCount -= 1
    this.changes.delete(this.draft.targetOf(given))
    return true
  }

  clear(): void {
    this.draft.changing(this)
    this.isCleared = true
    this.#addedCount = 0
    this.changes.clear()
  }

  /** Iterates like the real collection, which also visits the keys that are added meanwhile. */
  iterate(part: 'keys' | 'values' | 'entries'): ViewIterator<unknown> {
    const { draft, changes, target } = this
    const keys = target.keys()
    const values = target.values()
    let appended: Iterator<[unknown, unknown]> | null = null
    const pick = (key: unknown, value: unknown): unknown => {
      if (part === 'values' && this.kind === 'Map') return value
      return part === 'entries' ? [key, this.kind === 'Map' ? value : key] : key
    }
    return new ViewIterator(() => {
      while (appended === null && !this.isCleared) {
        const { done, value: key } = keys.next()
        if (done) break
        const stored = values.next().value
        if (this.isChanged && changes.isDeleted(key)) continue
        const keyView = isObject(key) ? draft.view(key, this, key, 'get') : key
        if (part === 'keys' || this.kind === 'Set') return pick(keyView, undefined)
        const changed = this.isChanged ? changes.find(key) : unchanged
        return pick(keyView, changed === unchanged ? draft.view(stored, this, key, 'get') : changed)
      }
      appended ??= changes.appended.entries()
      const { done, value: entry } = appended.next()
      return done ? absent : pick(draft.knownView(entry[0]), entry[1])
    })
  }

  override differs(): boolean {
    const real = this.kind === 'Map' ? Map.prototype : Set.prototype
    if (Reflect.get(real, 'size', this.view) !== 1) {
      const call = `${this.kind}.prototype.${this.kind === 'Map' ? 'set' : 'add'}.call`
      throw new TypeError(`${pathText(this)} cannot be changed with ${call}: use its own methods`)
    }
    const prototype = this.kind === 'Map' ? MapView.prototype : SetView.prototype
    if (hasOwnContent(this.view)) this.content = this.view
    else if (Object.getPrototypeOf(this.view) !== prototype) this.content = this.view
    return this.content !== null
  }

  stage(store: Store): StagedChange {
    const { target, changes, isCleared } = this
    const entries: [key: unknown, value: unknown][] = []
    for (const [key, value] of changes.updated) {
      entries.push([key, value === absent ? absent : store(value, this, key, 'get')])
    }
    let position = this.size - changes.appended.size
    for (const [key, value] of changes.appended) {
      const storedKey = store(this.draft.knownView(key), this, position++, 'keys')
      entries.push([storedKey, store(value, this, key, 'get')])
    }
    const prototype = this.kind === 'Map' ? MapView.prototype : SetView.prototype
    const content = this.content && stageOwnContent(this, prototype, store)
    const apply = (): void => {
      if (isCleared) target.clear()
      for (const [key, value] of entries) {
        if (value === absent) target.delete(key)
        else if (this.kind === 'Map') (target as Map<unknown, unknown>).set(key, value)
        else (target as Set<unknown>).add(key)
      }
      content?.apply()
      changes.clear()
      this.isCleared = false
      this.#addedCount = 0
    }
    return { keys: null, apply }
  }
}

/** The only real entry of a view. With it, `v8.serialize` throws instead of writing no entries. */
const partOfTheState = (): void => {}

class MapView extends Map<unknown, unknown> {
  readonly #node: CollectionNode

  constructor(node: CollectionNode) {
    super()
    super.set(partOfTheState, null)
    this.#node = node
  }

  get [nodeKey](): CollectionNode | undefined {
    return #node in this ? this.#node : undefined
  }
}

class SetView extends Set<unknown> {
  readonly #node: CollectionNode

  constructor(node: CollectionNode) {
    super()
    super.add(partOfTheState)
    this.#node = node
  }

  get [nodeKey](): CollectionNode | undefined {
    return #node in this ? this.#node : undefined
  }
}

type View = { readonly [nodeKey]: CollectionNode } & Map<unknown, unknown>

const viewMethods: ThisType<View> & object = {
  get size() {
    return this[nodeKey].size
  },
  has(key: unknown) {
    return this[nodeKey].has(key)
  },
  get(key: unknown) {
    return this[nodeKey].get(key)
  },
  set(key: unknown, value: unknown) {
    this[nodeKey].set(key, value)
    return this
  },
  add(key: unknown) {
    this[nodeKey].set(key, undefined)
    return this
  },
  getOrInsert(key: unknown, value: unknown) {
    return (this.has(key) ? this : this.set(key, value)).get(key)
  },
  getOrInsertComputed(key: unknown, compute: (key: unknown) => unknown) {
    return (this.has(key) ? this : this.set(key, compute(key))).get(key)
  },
  delete(key: unknown) {
    return this[nodeKey].delete(key)
  },
  clear() {
    this[nodeKey].clear()
  },
  keys() {
    return this[nodeKey].iterate('keys')
  },
  values() {
    return this[nodeKey].iterate('values')
  },
  entries() {
    return this[nodeKey].iterate('entries')
  },
  [Symbol.iterator]() {
    return this[nodeKey].iterate(this[nodeKey].kind === 'Map' ? 'entries' : 'keys')
  },
  forEach(visit: (value: unknown, key: unknown, all: unknown) => void, self: unknown) {
    for (const [key, value] of this.entries()) visit.call(self, value, key, this)
  },
}

/** Gives a class of views each method of the real class. Others, such as `union`, only read. */
function addMethods(prototype: object, real: MapConstructor | SetConstructor): void {
  for (const name of Reflect.ownKeys(real.prototype)) {
    if (name === Symbol.toStringTag) continue
    function onCopy(this: View, ...given: unknown[]): unknown {
      const copy = Reflect.construct(real, [this])
      return copy[name](...given)
    }
    const usual = { value: name === 'constructor' ? real : onCopy, writable: true }
    const own = Object.getOwnPropertyDescriptor(viewMethods, name)
    Object.defineProperty(prototype, name, { ...(own ?? usual), enumerable: false })
  }
  Object.defineProperty(prototype, inspect.custom, { value: inspectView })
}

addMethods(MapView.prototype, Map)
addMethods(SetView.prototype, Set)
