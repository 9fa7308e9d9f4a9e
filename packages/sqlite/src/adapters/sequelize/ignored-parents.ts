/**
 * Refuses an insert with `ignoreDuplicates` whose generated ids other rows of its `include` need.
 * If it ignores a row, its instances get no ids, and Sequelize would store NULL as the references.
 */
import { refusal } from '../../sql/errors.ts'

export interface Include {
  readonly as: string
  readonly ignoreDuplicates?: boolean
  readonly association: { readonly associationType: string; readonly sourceKey?: string }
}

export interface Instance {
  readonly dataValues: Record<string, unknown>
  readonly _options: { readonly include?: readonly Include[] }
  get(key: string): unknown
}

export function checkIncludes(instance: Instance, ignoresDuplicates = false): void {
  for (const { as, association, ignoreDuplicates } of instance._options.include ?? []) {
    const { associationType, sourceKey } = association
    for (const other of [instance.get(as) ?? []].flat() as Instance[]) {
      const needsOwnKey = ignoresDuplicates && associationType !== 'BelongsTo'
      const needsOtherKey = ignoreDuplicates && associationType.startsWith('BelongsTo')
      if ((needsOwnKey && lacksKey(instance, sourceKey)) || (needsOtherKey && lacksKey(other)))
        throw ignoredParentError()
      checkIncludes(other, ignoreDuplicates)
    }
  }
}

function lacksKey(instance: Instance, key?: string): boolean {
  const name = key ?? Object(instance.constructor).primaryKeyAttribute
  return (instance.dataValues[name] ?? null) === null
}

export function ignoredParentError(): Error {
  const advice = 'use updateOnDuplicate, or insert the parents first and read their ids'
  return refusal('ignoreDuplicates with include', `related rows would lose their parent; ${advice}`)
}
