/**
 * The view of an ordinary object. It is a proxy, whose traps are the methods of its node.
 *
 * The proxy's own target is an empty object, its shadow. A proxy must agree with its target about
 * frozen properties, so it could not return views for those of the real object. When the program
 * asks for such attributes or changes them, the shadow gets all properties, and becomes `content`.
 */
import { inspect } from 'node:util'
import { isDataPrototype, stageContent } from './draft-content.ts'
import { KeyChanges, unchanged } from './draft-keys.ts'
import {
  absent,
  DraftNode,
  type DraftOfNode,
  isObject,
  nodeBehind,
  nodeKey,
  type StagedChange,
  type Store,
} from './draft-node.ts'
import { define, flag, type ObjectKind, shapeOf, Unsupported } from './state-objects.ts'
import { type Path, unsupportedError } from './state-paths.ts'

export type Key = string | symbol

/** Makes `console.log` print a view, although it looks at the shadow of a proxy. */
export function inspectView(this: object): unknown {
  return nodeBehind(this)?.draft.plain(this) ?? this
}

class ObjectShadow {}
Object.defineProperty(ObjectShadow.prototype, inspect.custom, { value: inspectView })

export class ObjectNode<Target extends object = object>
  extends DraftNode<Target>
  implements ProxyHandler<object>
{
  declare readonly view: object
  /** Null while no property has been assigned or deleted. */
  declare changes: KeyChanges<Key> | null

  constructor(
    draft: DraftOfNode,
    target: Target,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
    shadow: object = new ObjectShadow(),
  ) {
    super(draft, target, parent, step, via)
    this.changes = null
    this.view = new Proxy(shadow, this)
  }

  get kind(): ObjectKind {
    return 'Object'
  }

  get(shadow: object, key: Key): unknown {
    if (key === nodeKey) return this
    if (this.isChanged || this.content !== null || key === '__proto__') {
      if (this.content !== null) return Reflect.get(shadow, key, this.view)
      const value = this.ownValue(key)
      if (value !== absent) return value
      const prototype = this.getPrototypeOf(shadow)
      if (prototype === null || !(key in prototype)) return undefined
      return key === '__proto__' ? prototype : Reflect.get(prototype, key, this.view)
    }
    const value = (this.target as Record<Key, unknown>)[key]
    return isObject(value) ? this.draft.view(value, this, key, 'property') : value
  }

  has(shadow: object, key: Key): boolean {
    if (this.content !== null) return key in shadow
    if (!this.isChanged) return key in this.target
    return this.hasOwn(key) || key in (this.getPrototypeOf(shadow) ?? Object.create(null))
  }

  set(shadow: object, key: Key, value: unknown, receiver: object): boolean {
    // An object that inherits from the view gets a property of its own.
    if (receiver !== this.view) return Reflect.set({}, key, value, receiver)
    this.draft.changing(this)
    const exists = this.content === null && this.hasOwn(key)
    if (this.content !== null || (!exists && key === '__proto__')) {
      return Reflect.set(this.materialize(shadow), key, value)
    }
    if (exists ? !this.attributesOf(key).writable : !Object.isExtensible(this.target)) return false
    return this.assign(key, value, exists)
  }

  deleteProperty(shadow: object, key: Key): boolean {
    this.draft.changing(this)
    if (this.content !== null) return Reflect.deleteProperty(shadow, key)
    if (!this.hasOwn(key)) return true
    if (!this.attributesOf(key).configurable) return false
    this.remove(key)
    return true
  }

  ownKeys(shadow: object): Key[] {
    if (this.content !== null) return Reflect.ownKeys(shadow)
    const keys = Reflect.ownKeys(this.target)
    const { changes } = this
    if (changes === null) return keys
    // An object puts integer keys first.
    const ordered: Record<Key, null> = Object.create(null)
    for (const key of keys) if (!changes.isDeleted(key)) ordered[key] = null
    for (const key of changes.appended.keys()) ordered[key] = null
    return Reflect.ownKeys(ordered)
  }

  getOwnPropertyDescriptor(shadow: object, key: Key): PropertyDescriptor | undefined {
    if (this.content === null) {
      const descriptor = this.#describe(key)
      if (descriptor === undefined || this.shadowAllows(key, descriptor)) return descriptor
    }
    return Reflect.getOwnPropertyDescriptor(this.materialize(shadow), key)
  }

  defineProperty(shadow: object, key: Key, descriptor: PropertyDescriptor): boolean {
    this.draft.changing(this)
    return Reflect.defineProperty(this.materialize(shadow), key, descriptor)
  }

  getPrototypeOf(shadow: object): object | null {
    if (this.content !== null) return Object.getPrototypeOf(shadow)
    const prototype = Object.getPrototypeOf(this.target)
    if (prototype === Object.prototype || !isDataPrototype(prototype)) return prototype
    return this.draft.view(prototype, this, '__proto__', 'property') as object
  }

  setPrototypeOf(shadow: object, prototype: object | null): boolean {
    this.draft.changing(this)
    return Reflect.setPrototypeOf(this.materialize(shadow), prototype)
  }

  isExtensible(shadow: object): boolean {
    if (this.content === null && Object.isExtensible(this.target)) return true
    return Object.isExtensible(this.materialize(shadow))
  }

  preventExtensions(shadow: object): boolean {
    this.draft.changing(this)
    return Reflect.preventExtensions(this.materialize(shadow))
  }

  stage(store: Store): StagedChange {
    if (this.content === null) return this.stageChanges(store)
    const shape = shapeOf(this.content)
    if (shape instanceof Unsupported) throw unsupportedError(this, shape)
    const prototype = Object.getPrototypeOf(this.content)
    return stageContent(this, { ...shape, prototype }, store)
  }

  protected stageChanges(store: Store): StagedChange {
    const { target, changes } = this
    const keys: string[] = []
    const values: unknown[] = []
    for (const written of changes === null ? [] : [changes.updated, changes.appended]) {
      for (const [key, value] of written) {
        if (typeof key === 'symbol') {
          throw unsupportedError(this, new Unsupported(`has the key ${String(key)}`))
        }
        keys.push(key)
        values.push(value === absent ? absent : store(value, this, key, 'property'))
      }
    }
    const apply = (): void => {
      this.changes = null
      for (let at = 0; at < keys.length; at++) {
        const [key, value] = [keys[at] as string, values[at]]
        if (value === absent) Reflect.deleteProperty(target, key)
        else if (Object.hasOwn(target, key)) (target as Record<string, unknown>)[key] = value
        else define(target, [key, value, flag.all])
      }
    }
    return { keys, apply }
  }

  protected hasOwn(key: Key): boolean {
    const changed = this.changes === null ? unchanged : this.changes.find(key)
    return changed === unchanged ? Object.hasOwn(this.target, key) : changed !== absent
  }

  /** Returns an own property as the program sees it, or `absent`. */
  protected ownValue(key: Key): unknown {
    const changed = this.changes === null ? unchanged : this.changes.find(key)
    if (changed !== unchanged) return changed
    if (!Object.hasOwn(this.target, key)) return absent
    return this.draft.view((this.target as Record<Key, unknown>)[key], this, key, 'property')
  }

  /** Returns the attributes of a property that exists. */
  protected attributesOf(key: Key): PropertyDescriptor {
    if (this.changes?.appended.has(key)) return usualAttributes
    return Object.getOwnPropertyDescriptor(this.target, key) as PropertyDescriptor
  }

  protected assign(key: Key, value: unknown, exists: boolean): boolean {
    this.changes ??= new KeyChanges()
    this.changes.set(key, value, exists)
    return true
  }

  protected remove(key: Key): void {
    this.changes ??= new KeyChanges()
    this.changes.delete(key)
  }

  /** Whether a proxy may report this property, although its shadow does not have it. */
  protected shadowAllows(_key: Key, descriptor: PropertyDescriptor): boolean {
    return descriptor.configurable === true
  }

  /** Moves all properties into the shadow, unless that is done already. Returns the shadow. */
  protected materialize(shadow: object): object {
    if (this.content !== null) return shadow
    for (const key of this.ownKeys(shadow)) {
      Object.defineProperty(shadow, key, this.#describe(key) as PropertyDescriptor)
    }
    Object.setPrototypeOf(shadow, this.getPrototypeOf(shadow))
    if (!Object.isExtensible(this.target)) Object.preventExtensions(shadow)
    this.content = shadow
    return shadow
  }

  #describe(key: Key): PropertyDescriptor | undefined {
    const value = this.ownValue(key)
    if (value === absent) return undefined
    const { writable = false, enumerable = false, configurable = false } = this.attributesOf(key)
    return { value, writable, enumerable, configurable }
  }
}

export const usualAttributes: PropertyDescriptor = {
  writable: true,
  enumerable: true,
  configurable: true,
}
