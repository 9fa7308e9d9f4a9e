/**
 * The ids that TypeORM gives to entities after an insert that has added no row, such as an upsert.
 *
 * TypeORM computes them from the last inserted rowid, and throws if an entity then lacks an id.
 * SQLite reports the rowid of an earlier, unrelated insert, but Kontiki reports 0. So such entities
 * get negative ids, which are no more wrong than SQLite's. An entity that has an id keeps it.
 */

export interface GeneratingDriver {
  createGeneratedMap(
    metadata: object,
    lastRowid: unknown,
    ...position: number[]
  ): object | undefined
}

export interface MergingManager {
  merge(target: unknown, entity: object, ...sources: object[]): object
  hasId(target: unknown, entity: object): boolean
}

const placeholders = new WeakSet<object>()

export function generatePlaceholderIds(driver: GeneratingDriver): void {
  const create = driver.createGeneratedMap.bind(driver)
  driver.createGeneratedMap = (metadata, lastRowid, ...position) => {
    if (lastRowid !== 0) return create(metadata, lastRowid, ...position)
    const ids = create(metadata, -1, ...position)
    if (ids !== undefined) placeholders.add(ids)
    return ids
  }
}

export function keepOwnIds(manager: MergingManager): MergingManager {
  const merge = manager.merge.bind(manager)
  manager.merge = (target, entity, ...sources) => {
    const wanted = sources.filter((one) => !placeholders.has(one) || !manager.hasId(target, entity))
    return merge(target, entity, ...wanted)
  }
  return manager
}
