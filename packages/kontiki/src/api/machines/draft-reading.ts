/**
 * A faster draft for the first attempt of a query. The views of plain objects share one handler,
 * and have no nodes, so a scan allocates far less. They refuse changes. A query that tries one must
 * run again on an ordinary draft.
 */
import { Draft, lateChangeError } from './draft.ts'
import { type DraftNode, isObject, nodeKey } from './draft-node.ts'
import type { Path } from './state-paths.ts'

export class ReadingDraft extends Draft {
  hasRefused = false
  #handler: ProxyHandler<object> | null = null

  protected override addView(
    value: object,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ): object {
    // A proxy must return the very values of a frozen target.
    if (Object.getPrototypeOf(value) !== Object.prototype || !Object.isExtensible(value)) {
      return super.addView(value, parent, step, via)
    }
    this.#handler ??= this.#makeHandler()
    const view = new Proxy(value, this.#handler)
    this.views.set(value, view)
    return view
  }

  #makeHandler(): ProxyHandler<object> {
    const refuse = (): never => {
      this.hasRefused = true
      throw lateChangeError()
    }
    return {
      get: (target, key) => {
        const value = (target as Record<string | symbol, unknown>)[key]
        if (isObject(value)) {
          return value === Object.prototype ? value : this.view(value, null, key, 'property')
        }
        if (key !== nodeKey) return value
        return { draft: this, kind: 'Object', target, view: this.views.get(target) }
      },
      getOwnPropertyDescriptor: (target, key) => {
        const descriptor = Object.getOwnPropertyDescriptor(target, key)
        if (isObject(descriptor?.value)) {
          descriptor.value = this.view(descriptor.value, null, key, 'property')
        }
        return descriptor
      },
      set: refuse,
      defineProperty: refuse,
      deleteProperty: refuse,
      preventExtensions: refuse,
      setPrototypeOf: refuse,
    }
  }
}
