/**
 * Finds the parameters whose values can change a statement's plan. SQLite prepares such a statement
 * again when it runs, so the bytecode for null parameters does not show what the statement does.
 *
 * A value matters if it is a `LIMIT`, which changes the cost of sorting, or if it equals a literal
 * in the condition of a partial index, which makes that index usable. So does a pattern of `LIKE`
 * or `GLOB` that does not begin with a wildcard. SQLite also looks at values for statistics, which
 * the database does not keep.
 */
import type { Instruction } from '../bytecode/effects.ts'
import { tokensOf } from '../sql/sql-text.ts'
import { patternFunctions } from './pattern-costs.ts'
import type { SchemaFacts } from './schema-facts.ts'
import type { SqlValue } from './values.ts'

export interface PlanInputs {
  /** Distinguishes the plans of this statement from those of all others. */
  readonly id: number
  /** The positions of the parameters that are a `LIMIT`. */
  readonly limits: readonly number[]
  /** The literals of the partial indexes on the statement's tables. Numbers have no sign. */
  readonly literals: ReadonlySet<unknown>
  /** The position of the first parameter that can be in a condition, unlike those of `SET`. */
  readonly firstCompared: number
  /** Whether any string can be a pattern. */
  readonly hasPatterns: boolean
}

/** Matches a string (group 1), a quoted name, or a word or a number (group 2). */
const literalPattern = /'((?:[^']|'')*)'|"[^"]*"|`[^`]*`|([\w.]+(?:(?<=\de)[+-]\d+)?)/gi
const booleans = new Map([
  ['false', 0],
  ['true', 1],
])

let lastId = 0

/** Returns null if the plan is the same for all values. */
export function findPlanInputs(
  sql: string,
  steps: readonly Instruction[],
  schema: SchemaFacts,
): PlanInputs | null {
  const isLimit = ({ opcode, p2 }: Instruction, i: number): boolean =>
    opcode === 'Variable' && steps[i + 1]?.opcode === 'MustBeInt' && steps[i + 1]?.p1 === p2
  const limits = steps
    .filter((step, i) => isLimit(step, i) && steps[i + 2]?.opcode === 'IfNot')
    .map(({ p1 }) => p1 - 1)
  const tables = new Set(steps.flatMap(({ table }) => table ?? []))
  const conditions = [...tables].flatMap((table) => schema.indexConditions(table))
  const literals = new Set(conditions.flatMap(literalsOf))
  const hasPatterns = steps.some(({ p4 }) => patternFunctions.test(p4))
  if (limits.length === 0 && literals.size === 0 && !hasPatterns) return null
  const words = tokensOf(sql).map(({ text }) => text)
  const firstClause = words.findIndex((word) => word === 'where' || word === 'from')
  const firstCompared = words.slice(0, firstClause + 1).filter((word) => word === '?').length
  return { id: ++lastId, limits, literals, firstCompared, hasPatterns }
}

/** Replaces each value that cannot change the plan by null. */
export function planningValues(
  { limits, literals, firstCompared, hasPatterns }: PlanInputs,
  values: readonly SqlValue[],
): SqlValue[] {
  return values.map((value, position) => {
    if (typeof value === 'bigint' && limits.includes(position)) return roundLimit(value)
    const isNumber = typeof value === 'bigint' || typeof value === 'number'
    const literal = isNumber ? Math.abs(Number(value)) : value
    if (position >= firstCompared && literals.has(literal)) return value
    return hasPatterns && typeof value === 'string' && /^[^%*]/.test(value) ? 'a%*' : null
  })
}

/** Returns the key under which the plan for some `planningValues` is cached; null for all nulls. */
export function planKey({ id }: PlanInputs, values: readonly SqlValue[]): string | null {
  let key = ''
  for (const [position, value] of values.entries()) {
    if (value !== null) key += `\0${position} ${typeof value} ${value}`
  }
  return key === '' ? null : id + key
}

/**
 * SQLite plans with a logarithm of the limit, which depends only on its first four bits (see
 * `sqlite3LogEst`). So a limit that keeps changing needs few plans.
 */
function roundLimit(limit: bigint): bigint {
  const droppedBits = BigInt(Math.max(0, limit.toString(2).length - 4))
  return (limit >> droppedBits) << droppedBits
}

function literalsOf(condition: string): (string | number)[] {
  return [...condition.matchAll(literalPattern)].flatMap(([, text, word]): (string | number)[] => {
    if (text !== undefined) return [text.replaceAll("''", "'")]
    const number = booleans.get(word?.toLowerCase() ?? '') ?? Number(word)
    return Number.isNaN(number) ? [] : [number]
  })
}
