/**
 * The operations as the search uses them: first the answered ones, each with a bit and two events,
 * then the unanswered ones that could matter. The events form doubly linked lists in typed arrays,
 * so the search can remove an operation in O(1) when it adds it to the linearization, and restore
 * it when it backtracks.
 */

import { partitionPoint } from 'kontiki/internal/base/partition-point.js'
import type { RecordedOperation } from './history.ts'
import type { Model } from './model.ts'

export class SortedOperations<Input, Output> {
  /**
   * Answered operations, sorted by call. Then unanswered ones, sorted by return and then by call,
   * so that those that can no longer take effect come first, and those without a return last.
   * Unanswered reads are left out: they cannot affect the verdict.
   */
  readonly operations: readonly RecordedOperation<Input, Output>[]
  readonly answeredCount: number
  /** For each unanswered operation: the previous interchangeable one, or -1. */
  readonly previousEquivalent: Int32Array
  /** The return positions of the unanswered operations that have a return, sorted. */
  readonly deadlines: Float64Array
  readonly #isRead: Uint8Array

  constructor(
    model: Pick<Model<unknown, Input, Output>, 'readOnly' | 'alike'>,
    operations: readonly RecordedOperation<Input, Output>[],
  ) {
    const byCall = [...operations].sort((a, b) => a.callPosition - b.callPosition)
    const answered = byCall.filter((operation) => operation.output !== undefined)
    const unanswered = byCall
      .filter((operation) => operation.output === undefined && !model.readOnly(operation.input))
      .sort((a, b) => comparePositions(a.returnPosition, b.returnPosition))
    const deadlines = unanswered
      .map(({ returnPosition }) => returnPosition)
      .filter((position) => position !== Number.POSITIVE_INFINITY)
    this.operations = [...answered, ...unanswered]
    this.answeredCount = answered.length
    this.previousEquivalent = new Int32Array(this.operations.length).fill(-1)
    this.deadlines = Float64Array.from(deadlines)
    this.#isRead = Uint8Array.from(answered, ({ input }) => (model.readOnly(input) ? 1 : 0))
    const latest = new Map<unknown, number>()
    for (const [i, operation] of unanswered.entries()) {
      const kind = model.alike?.(operation.input)
      if (kind === undefined) continue
      this.previousEquivalent[answered.length + i] = latest.get(kind) ?? -1
      latest.set(kind, answered.length + i)
    }
  }

  /** Returns whether an answered operation never changes the state. */
  isRead(operation: number): boolean {
    return this.#isRead[operation] === 1
  }

  /**
   * Returns how many unanswered operations can no longer take effect after a call at `position`.
   */
  expiredBefore(position: number): number {
    return partitionPoint(this.deadlines, (deadline) => deadline < position)
  }
}

/** Compares two positions. Subtracting them would give NaN if both are Infinity. */
function comparePositions(a: number, b: number): number {
  return a < b ? -1 : a > b ? 1 : 0
}

/**
 * Two circular lists of events. Nodes 2i and 2i + 1 are the call and the return of answered
 * operation i. Then come the heads of both lists, and the calls of the unanswered operations.
 */
export class EventList {
  readonly answeredHead: number
  readonly unansweredHead: number
  readonly #answeredCount: number
  readonly #next: Int32Array
  readonly #previous: Int32Array
  readonly #positions: Float64Array

  constructor(sorted: SortedOperations<unknown, unknown>) {
    const { operations, answeredCount } = sorted
    this.#answeredCount = answeredCount
    this.answeredHead = 2 * answeredCount
    this.unansweredHead = this.answeredHead + 1
    const nodeCount = answeredCount + operations.length + 2
    this.#next = new Int32Array(nodeCount)
    this.#previous = new Int32Array(nodeCount)
    this.#positions = new Float64Array(nodeCount)
    const answeredNodes: number[] = []
    const unansweredNodes: number[] = []
    for (const [i, operation] of operations.entries()) {
      const call = this.callNode(i)
      this.#positions[call] = operation.callPosition
      if (i >= answeredCount) {
        unansweredNodes.push(call)
        continue
      }
      this.#positions[call + 1] = operation.returnPosition
      answeredNodes.push(call, call + 1)
    }
    for (const nodes of [answeredNodes, unansweredNodes]) {
      nodes.sort((a, b) => this.position(a) - this.position(b))
    }
    this.#link(this.answeredHead, answeredNodes)
    this.#link(this.unansweredHead, unansweredNodes)
  }

  /** The first node in the list of the answered operations' events. */
  get first(): number {
    return this.#next[this.answeredHead] as number
  }

  /** The first node in the list of the unanswered operations' calls. */
  get firstUnanswered(): number {
    return this.#next[this.unansweredHead] as number
  }

  after(node: number): number {
    return this.#next[node] as number
  }

  position(node: number): number {
    return this.#positions[node] as number
  }

  /** Whether this node, which must belong to an answered operation, is a return event. */
  isReturn(node: number): boolean {
    return (node & 1) === 1
  }

  callNode(operation: number): number {
    return operation < this.#answeredCount ? 2 * operation : this.#answeredCount + operation + 2
  }

  unansweredOperation(node: number): number {
    return node - this.#answeredCount - 2
  }

  /** Removes the events of an operation. */
  removeEvents(operation: number): void {
    const call = this.callNode(operation)
    this.#unlink(call)
    if (operation < this.#answeredCount) this.#unlink(call + 1)
  }

  /**
   * Restores the events of an operation. Operations must be restored in the reverse order of
   * removal.
   */
  restoreEvents(operation: number): void {
    const call = this.callNode(operation)
    if (operation < this.#answeredCount) this.#relink(call + 1)
    this.#relink(call)
  }

  #link(head: number, nodes: readonly number[]): void {
    let last = head
    for (const node of nodes) {
      this.#next[last] = node
      this.#previous[node] = last
      last = node
    }
    this.#next[last] = head
    this.#previous[head] = last
  }

  #unlink(node: number): void {
    const next = this.#next[node] as number
    const previous = this.#previous[node] as number
    this.#next[previous] = next
    this.#previous[next] = previous
  }

  #relink(node: number): void {
    this.#next[this.#previous[node] as number] = node
    this.#previous[this.#next[node] as number] = node
  }
}
