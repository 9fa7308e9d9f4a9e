/** Reads from bytecode what a string is made of, such as the pattern `'%' || ? || '%'`. */
import { type ControlFlow, unknownCode, writes } from './control-flow.ts'
import type { Instruction } from './effects.ts'

export type StringPart =
  | { readonly kind: 'parameter'; readonly position: number }
  | { readonly kind: 'constant'; readonly text: string }
  /** A column of a table's row. */
  | { readonly kind: 'column' }

/** The result of these is about as long as their first argument at most. */
const shorteningFunctions = /^(lower|upper|[lr]?trim|substr(ing)?|->>?)\(|^json_extract\(/

/** Registers can be copied in a circle, or along very many paths. */
const writersMax = 50

/**
 * Returns the parts of the string that a register has when a step runs. If the register can have
 * several strings, returns the parts of all. With `exact`, the parts must give the string itself,
 * and not only a limit of its length. Throws `unknownCode` for any other origin.
 */
export function partsOf(
  flow: ControlFlow,
  step: Instruction,
  register: number,
  precision: 'exact' | 'length' = 'length',
): StringPart[] {
  let writersLeft = writersMax
  const follow = (reader: Instruction, wanted: number): StringPart[] => {
    const writers = flow.lastBefore(reader, (one) => writes(one, wanted)).filter((one) => !!one)
    if (precision === 'exact' && writers.length !== 1) throw unknownCode
    return writers.flatMap((writer) => writtenBy(writer, wanted))
  }
  const writtenBy = (writer: Instruction, written: number): StringPart[] => {
    const { opcode, p1, p2, p4 } = writer
    if (--writersLeft < 0) throw unknownCode
    if (opcode === 'Variable') return [{ kind: 'parameter', position: p1 - 1 }]
    if (opcode === 'String8') return [{ kind: 'constant', text: p4 }]
    if (opcode === 'Concat') return [...follow(writer, p2), ...follow(writer, p1)]
    if (opcode === 'Copy' || opcode === 'SCopy') return follow(writer, p1 + written - p2)
    if (precision === 'exact') throw unknownCode
    if (opcode === 'Null' || opcode === 'IfNullRow') return []
    if (opcode === 'Cast') return follow(writer, p1)
    if (opcode === 'Function' && shorteningFunctions.test(p4)) return follow(writer, p2)
    if (/^(Column|Rowid|IdxRowid)$/.test(opcode) && flow.openOf(writer).table !== undefined) {
      return [{ kind: 'column' }]
    }
    throw unknownCode
  }
  return follow(flow.program[step.at] as Instruction, register)
}
