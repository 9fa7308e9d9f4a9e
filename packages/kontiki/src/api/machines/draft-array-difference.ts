/**
 * Describes how an array differs from its former elements. The description depends only on the two
 * sequences, so `push` gives the same one as a new, longer array. It is short if elements were
 * added or removed at the ends, or at one place between them.
 */
import type { ArrayNode } from './draft-array.ts'
import { indexesOf } from './draft-elements.ts'
import { absent } from './draft-node.ts'

/** The new elements of an array. */
export interface Elements {
  readonly length: number
  /** Returns an element as the program sees it. */
  at(position: number): unknown
  /** Returns the former index of an element that has not been written; otherwise -1. */
  originOf(position: number): number
  /** Returns, in order, the positions that may differ from the former element `shift` places on. */
  candidates(shift: number): readonly number[]
}

export interface ArrayDifference {
  /** The number of elements that were removed from the front; negative if some were added. */
  readonly shift: number
  /** The number of elements at the end that have only moved. */
  readonly keptAtEnd: number
  /** The other positions whose element is not the former one at `position + shift`. */
  readonly positions: readonly number[]
}

/** The shifts that are tried first, and the number of elements that must confirm one. */
const usualShifts = [0, ...[1, 2, 3, 4, 5, 6, 7, 8].flatMap((shift) => [shift, -shift])]
const confirmingCount = 4

export function arrayDifference(
  before: readonly unknown[],
  after: Elements,
  isSame: (before: unknown, after: unknown) => boolean,
): ArrayDifference {
  const isKept = (position: number, index: number): boolean =>
    index >= 0 &&
    index < before.length &&
    (after.originOf(position) === index || isSame(before[index], after.at(position)))
  const shift = shiftOf(before, after.length, isKept)
  const candidates = after.candidates(shift)
  const first = candidates.findIndex((position) => !isKept(position, position + shift))
  if (first < 0) return { shift, keptAtEnd: 0, positions: [] }
  const growth = after.length - (before.length - shift)
  const keptMax = after.length - Math.max(0, growth) - (candidates[first] as number)
  let keptAtEnd = 0
  while (growth !== 0 && keptAtEnd < keptMax) {
    if (!isKept(after.length - 1 - keptAtEnd, before.length - 1 - keptAtEnd)) break
    keptAtEnd += 1
  }
  const end = after.length - keptAtEnd
  const positions = candidates.slice(first).filter((position) => {
    return position < end && !isKept(position, position + shift)
  })
  return { shift, keptAtEnd, positions }
}

function shiftOf(
  before: readonly unknown[],
  length: number,
  isKept: (position: number, index: number) => boolean,
): number {
  if (length === 0 || before.length === 0) return 0
  if (length === before.length && isKept(length - 1, length - 1)) return 0
  const fits = (shift: number): boolean => {
    const from = Math.max(0, -shift)
    const end = Math.min(from + confirmingCount, length, before.length - shift)
    for (let position = from; position < end; position++) {
      if (!isKept(position, position + shift)) return false
    }
    return from < end && (shift === 0 || before[from + shift] !== undefined)
  }
  const usual = usualShifts.find(fits)
  if (usual !== undefined) return usual
  if (fits(before.length - length)) return before.length - length
  for (let shift = 1; shift < before.length && shift in before; shift++)
    if (fits(shift)) return shift
  return 0
}

export function elementsOfArray(array: readonly unknown[], before: readonly unknown[]): Elements {
  return {
    length: array.length,
    at: (position) => array[position],
    originOf: () => -1,
    candidates(shift) {
      const own = indexesOf(array)
      if (own.length === array.length) return own
      // A hole differs only from an element.
      const former = indexesOf(before).map((index) => index - shift)
      const all = new Set([...own, ...former.filter((at) => at >= 0 && at < array.length)])
      return [...all].sort((one, other) => one - other)
    },
  }
}

export function elementsOfNode(node: ArrayNode): Elements {
  const { elements, length } = node
  return {
    length,
    at(position) {
      const value = node.elementAt(position)
      return value === absent ? undefined : value
    },
    originOf(position) {
      const slot = elements === null ? position : elements.slotAt(position)
      return typeof slot === 'number' ? slot : -1
    },
    candidates(shift) {
      if (shift === (elements?.start ?? 0)) return elements?.changedPositions() ?? []
      return Array.from({ length }, (_, position) => position)
    },
  }
}
