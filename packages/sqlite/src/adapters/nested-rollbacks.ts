/**
 * Finds statements of Sequelize and TypeORM that run concurrently with a nested transaction. Its
 * rollback would undo their writes, although they have reported success.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { refusal } from '../sql/errors.ts'
import { firstWordOf, isRead } from '../sql/sql-text.ts'

interface Connection {
  refuseCommit(error: Error): void
}

interface Nested {
  /** The nested transaction whose callback has begun this one. */
  readonly caller: Nested | undefined
  /** The number of nested transactions that its own callback has begun so far, at any depth. */
  innerCount: number
  /** The writes of its own callback so far, at any depth. */
  writeCount: number
  /** The writes of the connection before its savepoint; null until that is set. */
  writesBefore: number | null
  /** The writes of other callers that its rollback has undone. */
  undoneCount: number
  /** Whether its rollback has failed, as when that of an earlier one has removed its savepoint. */
  hasFailedRollback: boolean
}

interface Counts {
  readonly open: Set<Nested>
  begunCount: number
  writeCount: number
}

/** These statements write no rows, and `isRead` refuses most of them. */
const controlWords = /^(begin|commit|end|pragma|release|rollback|savepoint)$/

const running = new AsyncLocalStorage<Nested>()
const countsByConnection = new Map<Connection, Counts>()

/**
 * Runs a nested transaction. If its rollback undoes the wrong writes, the commit is refused.
 * An ORM that names savepoints by their depth can roll back to that of a concurrent transaction.
 */
export async function runNested<Result>(
  connection: Connection,
  run: () => Promise<Result>,
  namesByDepth = false,
): Promise<Result> {
  const counts = countsByConnection.get(connection) ?? {
    open: new Set(),
    begunCount: 0,
    writeCount: 0,
  }
  const nested: Nested = {
    caller: running.getStore(),
    innerCount: 0,
    writeCount: 0,
    writesBefore: null,
    undoneCount: 0,
    hasFailedRollback: false,
  }
  let openSiblings = counts.open.size
  for (let { caller } = nested; caller !== undefined; caller = caller.caller) {
    if (!counts.open.has(caller)) continue
    caller.innerCount += 1
    openSiblings -= 1
  }
  const position = ++counts.begunCount
  counts.open.add(nested)
  countsByConnection.set(connection, counts)
  try {
    return await running.run(nested, run)
  } catch (error) {
    const laterSiblings = counts.begunCount - position - nested.innerCount
    const hasOverlap = openSiblings + laterSiblings > 0
    const isWrong = nested.hasFailedRollback
      ? hasOverlap && nested.writeCount > 0
      : nested.undoneCount > 0 || (namesByDepth && hasOverlap && counts.writeCount > 0)
    if (isWrong) connection.refuseCommit(overlapError())
    throw error
  } finally {
    counts.open.delete(nested)
    if (counts.open.size === 0) countsByConnection.delete(connection)
    // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
    if (countsByConnection.size === 0) running.disable()
  }
}

/** Counts a write for the nested transactions whose callbacks have sent it. */
export function recordSuccess(connection: Connection, sql: string): void {
  const counts = countsByConnection.get(connection)
  if (counts === undefined) return
  const [verb, own] = [firstWordOf(sql), running.getStore()]
  if (own && verb === 'savepoint') own.writesBefore ??= counts.writeCount
  if (own && verb === 'rollback')
    own.undoneCount = counts.writeCount - (own.writesBefore ?? 0) - own.writeCount
  if (!writesRows(sql)) return
  counts.writeCount += 1
  for (let nested = running.getStore(); nested !== undefined; nested = nested.caller) {
    if (counts.open.has(nested)) nested.writeCount += 1
  }
}

export function recordFailure(sql: string): void {
  const nested = running.getStore()
  if (nested !== undefined && firstWordOf(sql) === 'rollback') nested.hasFailedRollback = true
}

export function writesRows(sql: string): boolean {
  return !controlWords.test(firstWordOf(sql)) && !isRead(sql)
}

export function overlapError(): Error {
  const problem = 'the rollback of a nested transaction may have undone concurrent writes'
  return refusal('the commit', `${problem}; await each nested transaction before you go on`)
}
