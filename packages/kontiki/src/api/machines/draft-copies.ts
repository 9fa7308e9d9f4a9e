/**
 * The views of a Date and of bytes. Each is a copy, which is compared with its target at the end.
 * A proxy would not do: `new Date(proxy)` loses the milliseconds, and Node's functions refuse it.
 */
import { hasOwnContent, stageOwnContent } from './draft-content.ts'
import { DraftNode, type DraftOfNode, type StagedChange, type Store } from './draft-node.ts'
import { type BytesKind, copyBytes } from './state-objects.ts'
import type { Path } from './state-paths.ts'

export class DateNode extends DraftNode<Date> {
  readonly kind = 'Date'
  readonly view: Date

  constructor(
    draft: DraftOfNode,
    target: Date,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ) {
    super(draft, target, parent, step, via)
    this.view = new RealDate(timeOf(target))
    draft.watch(this)
  }

  override differs(): boolean {
    if (hasOwnContent(this.view)) this.content = this.view
    return this.content !== null || !Object.is(timeOf(this.view), timeOf(this.target))
  }

  stage(store: Store): StagedChange {
    const time = timeOf(this.view)
    const content = this.content && stageOwnContent(this, RealDate.prototype, store)
    const apply = (): void => {
      RealDate.prototype.setTime.call(this.target, time)
      content?.apply()
    }
    return { keys: null, apply }
  }
}

/** The global class is replaced while a command runs. */
export const RealDate: DateConstructor = Date

export function timeOf(date: object): number {
  return RealDate.prototype.getTime.call(date)
}

export class BytesNode extends DraftNode<Uint8Array> {
  readonly kind: BytesKind
  readonly view: Uint8Array

  constructor(
    kind: BytesKind,
    draft: DraftOfNode,
    target: Uint8Array,
    parent: DraftNode | null,
    step: unknown,
    via: Path['via'],
  ) {
    super(draft, target, parent, step, via)
    this.kind = kind
    this.view = copyBytes(target, kind)
    draft.watch(this)
  }

  override differs(): boolean {
    return Buffer.compare(this.view, this.target) !== 0
  }

  stage(): StagedChange {
    return { keys: null, apply: () => this.target.set(this.view) }
  }
}
