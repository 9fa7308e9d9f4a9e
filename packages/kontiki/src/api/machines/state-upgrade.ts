/**
 * Brings the state of a `defineMachine` to a new version: adds the new fields of `state()`, and
 * runs migrations.
 *
 * The entry that activates a version contains that version's initial state. Otherwise a member that
 * replays its log would begin with the `state()` of its current program, and one with a snapshot
 * would descend from an earlier one. A field is new if the previous initial state lacked it: a
 * comparison with the current state would bring back deleted fields. Fields that `state()` no
 * longer has are kept, so that deleting a line of code deletes no data.
 */

import { types } from 'node:util'
import { isPlainObject } from '../../base/realms.ts'
import { textOf } from '../../consensus/state-machine/index.ts'
import { quoted, warnOnce } from '../settings/index.ts'
import type { Preserve } from './draft-commit.ts'
import { define, flag } from './state-objects.ts'

export interface Upgrade {
  /**
   * The initial state of the previous version; undefined if the log does not contain it. Every
   * field of `after` that the state lacks then counts as new, even if a command has deleted it.
   */
  readonly before: unknown
  /** Returns a copy of the initial state of the new version; undefined if the log lacks it. */
  readonly after: () => unknown
  readonly migrations: readonly (readonly [version: number, migrate: (state: never) => unknown])[]
}

/**
 * Returns the state for the new version. Changes `old`. Throws if a migration fails. `preserve` is
 * called for new fields, but not for the changes of a migration.
 */
export function upgradeState(
  old: unknown,
  { before, after, migrations }: Upgrade,
  preserve: Preserve = () => {},
): unknown {
  const initial = after()
  const oldFields = isPlainObject(old) ? Object.keys(old) : []
  let state = withNewFields(old, before, initial, preserve)
  if (migrations.length === 0) return state
  for (const [version, migrate] of migrations) state = runMigration(state, version, migrate)
  if (initial === undefined) return state
  const name = `migrate[${migrations.at(-1)?.[0]}]`
  const advice = 'change the state in place and return nothing, or return the whole new state'
  // An arrow function such as `(state) => (state.list = [])` returns a value by accident.
  if (kindOf(state) !== kindOf(initial) && initial !== null && state !== old) {
    const problem = `${name} returned ${kindOf(state)}, but state() returns ${kindOf(initial)}`
    throw new TypeError(`${problem}: ${advice}`)
  }
  if (isPlainObject(state) && isPlainObject(initial)) {
    const fields = state
    const lost = oldFields.find((key) => Object.hasOwn(initial, key) && !Object.hasOwn(fields, key))
    if (lost !== undefined && state !== old) {
      throw new TypeError(`${name} returned a state without the field ${lost}: ${advice}`)
    }
  }
  // Add the new fields again, because a migration may have replaced the objects that had them.
  return withNewFields(state, before, after(), preserve)
}

function runMigration(
  state: unknown,
  version: number,
  migrate: (state: never) => unknown,
): unknown {
  let result: unknown
  try {
    result = migrate(state as never)
  } catch (cause) {
    throw new Error(`migrate[${version}] threw: ${textOf(cause)}`, { cause })
  }
  if (!types.isPromise(result)) return result === undefined ? state : result
  result.catch(() => {})
  throw new TypeError(`migrate[${version}] returned a promise: a state machine is synchronous`)
}

function kindOf(value: unknown): string {
  return `a value of type ${Object.prototype.toString.call(value).slice(8, -1)}`
}

/**
 * Adds to `state` the fields that are in the new initial state (`after`) but not in the old one
 * (`before`), also in nested plain objects. Old fields that a command has deleted stay deleted.
 */
function withNewFields(
  state: unknown,
  before: unknown,
  after: unknown,
  preserve: Preserve,
  seen: Set<unknown> = new Set(),
): unknown {
  if (!isPlainObject(state) || !isPlainObject(after) || seen.has(after)) return state
  const known = isPlainObject(before) ? before : {}
  let changed = state
  seen.add(after)
  for (const [key, initial] of Object.entries(after)) {
    const [isNew, isThere] = [!Object.hasOwn(known, key), Object.hasOwn(state, key)]
    if (!isNew && !isThere) continue
    const older = isNew ? undefined : known[key]
    const isSpoilt = isNew && Number.isNaN(state[key]) && !Number.isNaN(initial)
    if (isSpoilt) warnOfUninitializedField(key)
    const isKept = isThere && !isSpoilt
    const value = isKept ? withNewFields(state[key], older, initial, preserve, seen) : initial
    if (!isNew && Object.is(value, state[key])) continue
    if (!Object.isExtensible(changed)) changed = { ...state }
    // Move a new field to the end, so that all servers have the same key order. A server may have
    // the field already, if it has replayed a log that lacks the initial states.
    preserve(changed, [key])
    if (isNew) delete changed[key]
    define(changed, [key, value, flag.all])
  }
  seen.delete(after)
  return changed
}

/** Warns of a field that was used before it existed: `state.count++` has made it NaN. */
function warnOfUninitializedField(field: string): void {
  warnOnce(
    'KONTIKI_STATE_CHANGED',
    `a command has used the new field ${quoted(field)} before its version became active, so the ` +
      'field starts again at its initial value: check context.version before you use a new field',
  )
}

/**
 * Yields the path of each field that the new initial state (`after`) has, and that neither the old
 * one (`before`) nor `state` has. `count++` on a missing field stores NaN.
 */
export function* missingFields(
  before: unknown,
  after: unknown,
  state: unknown,
  seen: Set<unknown> = new Set(),
): Generator<string> {
  if (!isPlainObject(state) || !isPlainObject(after) || seen.has(after)) return
  seen.add(after)
  const known = isPlainObject(before) ? before : {}
  for (const [key, initial] of Object.entries(after)) {
    const isSpoilt = Number.isNaN(state[key]) && !Number.isNaN(initial)
    const isMissing = !Object.hasOwn(state, key) || isSpoilt
    if (isMissing && initial !== undefined && !Object.hasOwn(known, key)) yield key
    for (const rest of missingFields(known[key], initial, state[key], seen)) yield `${key}.${rest}`
  }
}
