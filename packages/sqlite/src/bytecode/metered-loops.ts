/**
 * Checks the bytecode of a query to which `metered-sql.ts` has added calls of a meter. The meter
 * can stop the query only when it is called, so little work may lie between two calls.
 */
import { ControlFlow, unknownCode } from './control-flow.ts'
import type { Instruction } from './effects.ts'
import { isBrief } from './opcodes.ts'
import { returnOf, withPlainLoops } from './subroutines.ts'

type Program = readonly Instruction[]

/** Each loop over an intermediate result could double the rows of the next one. */
const intermediateLoopsMax = 6

/** The results of a search in a virtual table are read like an intermediate result. */
const plainOpcodes = new Map([
  ['VOpen', 'OpenEphemeral'],
  ['VFilter', 'Rewind'],
  ['VNext', 'Next'],
  ['VColumn', 'Column'],
])

const loopStarts = /^(Rewind|Last|Sort|SorterSort|Seek[GL][ET])$/

/** These show which tables and indexes a query reads, in which order, and whether it sorts. */
const planOpcodes = /Open|Seek[GLR]|^Idx[GL]|Rewind|Last|Sort|Next|Prev|Yield|VFilter|ResultRow/

/** Returns the paths through a query. Throws `unknownCode` if one step can take long. */
export function flowOf(program: Program): ControlFlow {
  const plain = program.map((step) => {
    const opcode = plainOpcodes.get(step.opcode)
    return opcode === undefined ? step : { ...step, opcode }
  })
  if (!plain.every(({ opcode }) => isBrief(opcode))) throw unknownCode
  return new ControlFlow(plain)
}

/** Returns a string that is equal for two programs with the same plan. */
export function describePlan(program: Program): string {
  return program
    .filter(({ opcode }) => planOpcodes.test(opcode))
    .map(({ opcode, table, p2 }) => (table === undefined ? opcode : p2))
    .join()
}

/**
 * Whether a query calls the function `meter` for each row of a table. Between two calls, it must
 * neither read an intermediate result twice, nor repeat a call of one of the `slowFunctions`.
 */
export function isMetered(program: Program, meter: string, slowFunctions: RegExp): boolean {
  const flow = flowOf(withoutPlainCalls(withPlainLoops(program)))
  const isCall = ({ opcode, p4 }: Instruction): boolean =>
    opcode === 'Function' && p4.startsWith(`${meter}(`)
  const isOnTable = (step: Instruction): boolean => flow.openOf(step).table !== undefined
  const all = (opcodes: RegExp): Instruction[] =>
    flow.program.filter(({ opcode }) => opcodes.test(opcode))
  const loopEnds = all(/Next$|^Prev$/)
  const isMeteredRound = (end: Instruction): boolean =>
    flow
      .lastBefore(end, (one) => isCall(one) || one.at === end.p2)
      .every((one) => one?.at !== end.p2)
  const isMeteredStart = (end: Instruction): boolean => {
    const start = flow.program.findLast(({ at, opcode, p1 }) => {
      return at < end.p2 && p1 === end.p1 && loopStarts.test(opcode)
    })
    const isBetween = (one: Instruction): boolean =>
      isCall(one) || (one.p1 === end.p1 && emptiesResult(one))
    return start !== undefined && !repeats(flow, start, isBetween)
  }
  const slowCalls = all(/^(Function|PureFunc)$/).filter(({ p4 }) => slowFunctions.test(p4))
  return (
    loopEnds.filter((end) => !isOnTable(end)).length <= intermediateLoopsMax &&
    loopEnds.every((end) => (isOnTable(end) ? isMeteredRound(end) : isMeteredStart(end))) &&
    [...all(/^InitCoroutine$/), ...slowCalls].every((step) => !repeats(flow, step, isCall))
  )
}

/** Whether a step can run again before any step for which `isBetween` is true. */
export function repeats(
  flow: ControlFlow,
  { at }: Instruction,
  isBetween: (one: Instruction) => boolean,
): boolean {
  const step = flow.program[at] as Instruction
  return flow.lastBefore(step, (one) => one === step || isBetween(one)).includes(step)
}

/**
 * Removes the calls of subroutines that read no rows, such as those of `GROUP BY`, and the steps
 * that pass a subquery's row on. Their paths lead back to all callers, and would look like loops.
 */
function withoutPlainCalls(program: Program): Program {
  return program.map((step) => {
    if (step.opcode === 'Yield' && step.p2 === 0) return { ...step, opcode: 'Noop' }
    const end = step.opcode === 'Gosub' ? returnOf(program, step) : undefined
    if (end === undefined) return step
    const body = program.slice(step.p2, end.at)
    const isPlain = body.every(({ opcode }) => !/Next|Prev|Seek|Yield|Gosub/.test(opcode))
    return isPlain ? { ...step, opcode: 'Noop' } : step
  })
}

function emptiesResult({ opcode }: Instruction): boolean {
  return /^(OpenEphemeral|SorterOpen|ResetSorter)$/.test(opcode)
}
