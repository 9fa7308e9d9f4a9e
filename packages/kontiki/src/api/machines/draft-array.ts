/** The view of an array. Its other properties are handled like those of any object. */
import { inspect } from 'node:util'
import { quickMethods } from './draft-array-methods.ts'
import { ElementChanges, indexesOf, indexOf, type Slot } from './draft-elements.ts'
import {
  absent,
  type DraftNode,
  type DraftOfNode,
  isObject,
  type StagedChange,
  type Store,
} from './draft-node.ts'
import { inspectView, type Key, ObjectNode, usualAttributes } from './draft-object.ts'
import type { ObjectKind } from './state-objects.ts'
import type { Path } from './state-paths.ts'

class ArrayShadow extends Array {}
Object.defineProperty(ArrayShadow.prototype, inspect.custom, { value: inspectView })

export class ArrayNode extends ObjectNode<unknown[]> {
  /** Null while no element has changed. */
  declare elements: ElementChanges | null

  constructor(
    draft: DraftOfNode,
    target: unknown[],
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ) {
    super(draft, target, parent, step, via, new ArrayShadow())
    this.elements = null
  }

  override get kind(): ObjectKind {
    return 'Array'
  }

  get length(): number {
    return ((this.content as unknown[] | null) ?? this.elements ?? this.target).length
  }

  /** Returns an element as the program sees it, or `absent`. */
  elementAt(at: number): unknown {
    const content = this.content as unknown[] | null
    if (content !== null) return at in content ? content[at] : absent
    return this.#valueOf(this.elements === null ? at : this.elements.slotAt(at))
  }

  setElement(at: number, value: unknown): void {
    this.draft.changing(this)
    this.#changedElements().set(at, { value })
  }

  /** Like `splice`, with `from` and `count` within the bounds. */
  splice(from: number, count: number, added: readonly unknown[]): unknown[] {
    this.draft.changing(this)
    const slots = added.map((value) => ({ value }))
    const removed = new Array(count)
    this.#changedElements()
      .splice(from, count, slots)
      .forEach((slot, at) => {
        const value = this.#valueOf(slot)
        if (value !== absent) removed[at] = value
      })
    return removed
  }

  override get(shadow: object, key: Key): unknown {
    if (key === 'length') return this.length
    const at = indexOf(key)
    if (at >= 0) {
      const element = this.elementAt(at)
      return element === absent ? undefined : element
    }
    const value = super.get(shadow, key)
    return typeof value === 'function' ? (quickMethods.get(value) ?? value) : value
  }

  override ownKeys(shadow: object): Key[] {
    const keys = super.ownKeys(shadow)
    const { elements } = this
    if (this.content !== null || elements === null) return keys
    const kept = indexesOf(this.target).map((index) => index - elements.start)
    const positions = [...new Set([...kept, ...elements.changedPositions()])]
      .filter((at) => at >= 0 && this.#hasElement(at))
      .sort((one, other) => one - other)
    return [...positions.map(String), ...keys.filter((key) => indexOf(key) < 0)]
  }

  protected override stageChanges(store: Store): StagedChange {
    const named = super.stageChanges(store)
    const applyElements = this.elements?.stage((value, at) => store(value, this, at, 'property'))
    const apply = (): void => {
      this.elements = null
      named.apply()
      applyElements?.()
    }
    return { keys: null, apply }
  }

  protected override hasOwn(key: Key): boolean {
    const at = indexOf(key)
    return at < 0 ? super.hasOwn(key) : this.#hasElement(at)
  }

  protected override ownValue(key: Key): unknown {
    if (key === 'length') return this.length
    const at = indexOf(key)
    return at < 0 ? super.ownValue(key) : this.elementAt(at)
  }

  protected override attributesOf(key: Key): PropertyDescriptor {
    const isMovable = indexOf(key) >= 0 && Object.isExtensible(this.target)
    return isMovable ? usualAttributes : super.attributesOf(key)
  }

  override set(shadow: object, key: Key, value: unknown, receiver: object): boolean {
    // A sealed array can refuse a new length.
    if (key === 'length' && !Object.isExtensible(this.target)) this.materialize(shadow)
    return super.set(shadow, key, value, receiver)
  }

  protected override assign(key: Key, value: unknown, exists: boolean): boolean {
    const at = indexOf(key)
    if (at >= 0) this.setElement(at, value)
    else if (key === 'length') this.#changedElements().length = checkedLength(Number(value))
    else super.assign(key, value, exists)
    return true
  }

  protected override remove(key: Key): void {
    const at = indexOf(key)
    if (at < 0) super.remove(key)
    else this.#changedElements().set(at, undefined)
  }

  protected override shadowAllows(key: Key, descriptor: PropertyDescriptor): boolean {
    return key === 'length' ? descriptor.writable === true : super.shadowAllows(key, descriptor)
  }

  #changedElements(): ElementChanges {
    this.elements ??= new ElementChanges(this.target)
    return this.elements
  }

  #hasElement(at: number): boolean {
    const slot = this.elements === null ? at : this.elements.slotAt(at)
    return typeof slot === 'number' ? slot in this.target : slot !== undefined
  }

  #valueOf(slot: Slot): unknown {
    if (typeof slot !== 'number') return slot === undefined ? absent : slot.value
    const value = this.target[slot]
    if (isObject(value)) return this.draft.view(value, this, slot, 'property')
    return value !== undefined || slot in this.target ? value : absent
  }
}

function checkedLength(length: number): number {
  if (length >>> 0 !== length) throw new RangeError('Invalid array length')
  return length
}
