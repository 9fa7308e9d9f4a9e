/** Tells to which nested transactions of Knex a statement belongs. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Savepoints } from '../undone-writes.ts'

export interface NestedTransaction {
  /** The name of its savepoint. */
  readonly txid: string
  /** The client of its statements, which Knex creates just before the savepoint. */
  readonly trxClient: object
  savepoint(connection: object): Promise<unknown>
}

const savepointsByClient = new WeakMap<object, Savepoints>()
/** A nested callback can also send its statements to the object of the outer transaction. */
const savepointsOfCaller = new AsyncLocalStorage<Savepoints>()
let runningCount = 0

/** Returns the savepoints of a statement that the caller sends to `client`. */
export function savepointsOf(client: object): Savepoints {
  return [...(savepointsByClient.get(client) ?? []), ...(savepointsOfCaller.getStore() ?? [])]
}

/** Without a callback, the program can mean its rollback for any statement since the savepoint. */
export function trackSavepoint(
  nested: NestedTransaction,
  outer: object,
  hasCallback: boolean,
): void {
  const savepoint = nested.savepoint.bind(nested)
  const own = [...(savepointsByClient.get(outer) ?? []), ...(hasCallback ? [nested.txid] : [])]
  nested.savepoint = (connection) => {
    savepointsByClient.set(nested.trxClient, own)
    return savepoint(connection)
  }
}

/** Runs the callback of the nested transaction that has `client`. */
export async function runInSavepoint(client: object, run: () => unknown): Promise<unknown> {
  runningCount += 1
  try {
    return await savepointsOfCaller.run(savepointsOf(client), run)
  } finally {
    // Before Node 24, an enabled AsyncLocalStorage slows down every promise of the process.
    if (--runningCount === 0) savepointsOfCaller.disable()
  }
}
