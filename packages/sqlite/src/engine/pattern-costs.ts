/**
 * Limits the rows for `LIKE` and `GLOB`. A meter cannot stop one comparison, whose time is the
 * product of the lengths of its pattern and its text.
 */
import { type ControlFlow, unknownCode } from '../bytecode/control-flow.ts'
import { partsOf, type StringPart } from '../bytecode/string-parts.ts'
import type { SqlValue } from './values.ts'

export interface PatternMatch {
  readonly pattern: readonly StringPart[]
  readonly text: readonly StringPart[]
  /** Whether it is the `LIKE` of ICU, which tries each position for each `%`. */
  readonly backtracks: boolean
}

/** The characters that all comparisons of one row may compare, which takes a few milliseconds. */
const stepsMax = 1_000_000

export const patternFunctions: RegExp = /^(like|glob)\(/

/** Throws `unknownCode` if the length of a pattern or a text cannot be known. */
export function findPatternMatches(flow: ControlFlow, hasIcu: boolean): PatternMatch[] {
  return flow.program
    .filter(({ opcode, p4 }) => /^(Function|PureFunc)$/.test(opcode) && patternFunctions.test(p4))
    .map((call) => {
      const pattern = partsOf(flow, call, call.p2)
      if (pattern.some(({ kind }) => kind === 'column')) throw unknownCode
      const backtracks = hasIcu && call.p4.startsWith('like')
      return { pattern, text: partsOf(flow, call, call.p2 + 1), backtracks }
    })
}

/** Returns the size of the largest row that may be compared; negative if there is none. */
export function rowBytesMaxFor(
  matches: readonly PatternMatch[],
  values: readonly SqlValue[],
): number {
  const limits = matches.map(({ pattern, text, backtracks }) => {
    const written = textOf(pattern, values)
    const wildcards = backtracks ? (written.match(/%[^%]/g)?.length ?? 0) : 0
    const positions = stepsMax / matches.length / (written.length + 1)
    const lengthMax = positions ** (1 / Math.max(1, wildcards))
    const columns = text.filter(({ kind }) => kind === 'column').length
    return (lengthMax - textOf(text, values).length) / Math.max(1, columns)
  })
  return Math.min(...limits)
}

/** Joins the constants and parameters among some parts. */
export function textOf(parts: readonly StringPart[], values: readonly SqlValue[]): string {
  let text = ''
  for (const part of parts) {
    if (part.kind === 'column') continue
    const value = part.kind === 'constant' ? part.text : (values[part.position] ?? '')
    text += typeof value === 'object' ? Buffer.from(value).toString() : value
  }
  return text
}
