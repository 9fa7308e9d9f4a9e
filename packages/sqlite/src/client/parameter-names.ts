/** Accepts named parameters with their prefixes, such as `{ $seat: 1 }`, as node:sqlite does. */

import { type GivenParams, isPlainObject } from '../engine/values.ts'
import { SqlError } from '../sql/errors.ts'
import { tokensOf } from '../sql/sql-text.ts'

const prefixedName = /^[:@$]./

/**
 * Removes the prefixes of the names that a statement uses. The caller does this, and not the
 * engine, because a log entry must have the same result in all releases.
 */
export function withBareNames<Given extends GivenParams | undefined>(
  sql: string,
  params: Given,
): Given {
  if (Array.isArray(params) || !isPlainObject(params) || typeof sql !== 'string') return params
  if (!Object.keys(params).some((name) => prefixedName.test(name))) return params
  const values = new Map<string, unknown>(Object.entries(params))
  for (const { text } of tokensOf(sql)) {
    const bare = text.slice(1)
    if (!prefixedName.test(text) || !values.has(text) || Object.hasOwn(params, bare)) continue
    if (values.has(bare) && values.get(bare) !== values.get(text)) {
      throw new SqlError('BAD_INPUT', `the parameter ${bare} has two prefixes and two values`)
    }
    values.set(bare, values.get(text))
    values.delete(text)
  }
  return Object.fromEntries(values) as Given
}
