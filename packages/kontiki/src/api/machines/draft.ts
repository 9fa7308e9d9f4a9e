/**
 * A draft of the state of a `defineMachine`, for one run of a command or query. The program gets a
 * view of each object, which behaves like the object, but only records its changes. The state stays
 * as it is until the draft is committed, so there is nothing to undo, even after an exhausted
 * stack.
 *
 * Each object has at most one view, so `===` works as usual. An object that the run has created
 * needs no view. Nothing of a draft remains in the state.
 */
import { ArrayNode } from './draft-array.ts'
import { type Collection, CollectionNode } from './draft-collection.ts'
import { copyContentToView, hasOwnContent } from './draft-content.ts'
import { BytesNode, DateNode } from './draft-copies.ts'
import { type DraftNode, type DraftOfNode, isObject, nodeBehind } from './draft-node.ts'
import { ObjectNode } from './draft-object.ts'
import { withoutViews } from './draft-plain.ts'
import { kindOf } from './state-objects.ts'
import type { Path } from './state-paths.ts'

export class Draft implements DraftOfNode {
  /** The view of each object that the run has reached. */
  protected readonly views: Map<object, object> = new Map()
  /** The node of each view that is a copy. Other views know their nodes. */
  #copies: Map<object, DraftNode> | null = null
  readonly #changed: DraftNode[] = []
  readonly #watched: DraftNode[] = []
  #hasEnded = false

  /** Calls `action` with the view of `state`. Afterwards the views can only be read. */
  run<Result>(state: unknown, action: (view: unknown) => Result): Result {
    const outer = { draft: running, clone: globalThis.structuredClone }
    running = this
    if (outer.clone !== cloneViews) usualClone = outer.clone
    globalThis.structuredClone = cloneViews
    try {
      return action(this.view(state, null, '', 'property'))
    } finally {
      this.#hasEnded = true
      running = outer.draft
      globalThis.structuredClone = outer.clone
    }
  }

  view(value: unknown, parent: DraftNode | null, step: unknown, via: Path['via']): unknown {
    if (!isObject(value)) return value
    return this.views.get(value) ?? this.addView(value, parent, step, via)
  }

  /** Returns the node of a view of any draft; undefined if the value is no view. */
  nodeOf(value: object): DraftNode | undefined {
    return nodeBehind(value) ?? this.#copies?.get(value)
  }

  targetOf(value: unknown): unknown {
    const node = isObject(value) ? this.nodeOf(value) : undefined
    return node?.draft === this ? node.target : value
  }

  knownView(value: unknown): unknown {
    return (isObject(value) && this.views.get(value)) || value
  }

  changing(node: DraftNode): void {
    if (this.#hasEnded) throw lateChangeError()
    if (node.isChanged) return
    node.isChanged = true
    this.#changed.push(node)
  }

  watch(node: DraftNode): void {
    this.#watched.push(node)
  }

  /** Returns the nodes that may differ from their targets. */
  changedNodes(): readonly DraftNode[] {
    for (const node of this.#watched) {
      if (!node.differs() || node.isChanged) continue
      node.isChanged = true
      this.#changed.push(node)
    }
    return this.#changed
  }

  /** Returns a value without views. After the run, it may contain objects of the state. */
  plain(value: unknown): unknown {
    return isObject(value) ? withoutViews(value, this, this.#hasEnded) : value
  }

  protected addView(
    value: object,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ): object {
    const node = this.#create(value, parent, step, via)
    this.views.set(value, node.view)
    if (node instanceof ObjectNode) return node.view
    if (!(node instanceof CollectionNode)) {
      this.#copies ??= new Map()
      this.#copies.set(node.view, node)
    }
    if (!(node instanceof BytesNode) && hasOwnContent(value)) copyContentToView(node)
    return node.view
  }

  #create(value: object, parent: DraftNode | null, step: unknown, via: Path['via']): DraftNode {
    const kind = kindOf(value)
    if (kind === 'Array') return new ArrayNode(this, value as unknown[], parent, step, via)
    if (kind === 'Object') return new ObjectNode(this, value, parent, step, via)
    if (kind === 'Date') return new DateNode(this, value as Date, parent, step, via)
    if (kind === 'Map' || kind === 'Set') {
      return new CollectionNode(kind, this, value as Collection, parent, step, via)
    }
    return new BytesNode(kind, this, value as Uint8Array, parent, step, via)
  }
}

export function lateChangeError(): TypeError {
  return new TypeError('the state can be changed only while a command runs: send a command')
}

/** The draft whose command or query is running. */
let running: Draft | null = null

let usualClone = globalThis.structuredClone

/** Replaces `structuredClone` during a run, because that refuses a proxy. */
const cloneViews: typeof structuredClone = (value, options) =>
  usualClone(running === null ? value : (running.plain(value) as typeof value), options)

/**
 * Returns the plain object behind a part of the state, in a command or query of `defineMachine`.
 * Reading that is several times faster, which matters for a scan of many objects.
 *
 * It has the values from before the running command. **Never change it**, or anything in it,
 * because Kontiki could neither undo nor replicate that change.
 *
 * @example
 * ```ts
 * const countOpen = (state) => original(state.lots).filter((lot) => !lot.isSold).length
 * ```
 */
export function original<Value>(value: Value): Value {
  return (running === null ? value : running.targetOf(value)) as Value
}
