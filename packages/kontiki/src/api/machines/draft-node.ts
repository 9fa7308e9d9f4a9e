/** What all views of a draft have in common. See draft.ts. */
import type { ObjectKind } from './state-objects.ts'
import type { Path } from './state-paths.ts'

/** Marks a key or an element that does not exist. */
export const absent: unique symbol = Symbol('absent')

/** The key under which a view has its node. */
export const nodeKey: unique symbol = Symbol('node')

/** What a node needs from its draft. */
export interface DraftOfNode {
  /** Returns a value of the state as the program sees it: an object is replaced by its view. */
  view(value: unknown, parent: DraftNode | null, step: unknown, via: Path['via']): unknown
  /** Returns the object behind a view of this draft. Returns any other value unchanged. */
  targetOf(value: unknown): unknown
  /** Returns the view of an object if it has one already, and otherwise the value itself. */
  knownView(value: unknown): unknown
  /** Must be called before each change through a view. Throws if the run has ended. */
  changing(node: DraftNode): void
  /** Adds a node whose view can be changed without notice, so that it is compared at the end. */
  watch(node: DraftNode): void
  /** Returns a value without views, for `console.log`. */
  plain(value: unknown): unknown
}

/** Returns what the state stores for a value that the program has written. */
export type Store = (value: unknown, parent: Path, step: unknown, via: Path['via']) => unknown

/** The changes of one object, ready to be applied. */
export interface StagedChange {
  /** The properties that change; null if any may. */
  readonly keys: Iterable<string> | null
  /** Changes the object. It runs no code of the program, and cannot fail. */
  apply(): void
}

/** One object of the state in a draft: its view, and the changes that were made through that. */
export abstract class DraftNode<Target extends object = object> implements Path {
  declare readonly draft: DraftOfNode
  declare readonly target: Target
  /** The path by which the run has first reached the object. */
  declare readonly parent: DraftNode | null
  declare readonly step: unknown
  declare readonly via: Path['via']
  declare hash: number | null
  declare isChanged: boolean
  /**
   * An object that has all properties as the program sees them; null if only changes are recorded.
   * It is needed for anything but assignments, such as `Object.freeze`.
   */
  declare content: object | null
  abstract readonly view: object
  abstract readonly kind: ObjectKind

  // The fields are only declared, because a scan creates many nodes, and initializers are slow.
  constructor(
    draft: DraftOfNode,
    target: Target,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ) {
    this.draft = draft
    this.target = target
    this.parent = parent
    this.step = step
    this.via = via
    this.hash = null
    this.isChanged = false
    this.content = null
  }

  /** Whether a watched view differs from its target. */
  differs(): boolean {
    return false
  }

  abstract stage(store: Store): StagedChange
}

/** Returns the node behind a view of an object, array, Map or Set; undefined for other values. */
export function nodeBehind(value: object): DraftNode | undefined {
  const node = (value as { [nodeKey]?: DraftNode })[nodeKey]
  // An object can inherit from a view, and another library's proxy can wrap one.
  return node?.view === value ? node : undefined
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
