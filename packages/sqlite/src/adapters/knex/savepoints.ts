/** Tells to which nested transaction of Knex a statement belongs. */
import { NestedTransaction } from '../../client/nested-writes.ts'

export interface KnexSavepoint {
  /** The client of its statements, which Knex creates just before the savepoint. */
  readonly trxClient: object
  savepoint(connection: object): Promise<unknown>
}

const sendersByClient = new WeakMap<object, NestedTransaction | undefined>()

/** Runs a statement or the callback of the transaction that has `client`. */
export function sendFrom<Result>(client: object, run: () => Promise<Result>): Promise<Result> {
  return sendersByClient.get(client)?.send(run) ?? run()
}

/** Without a callback, the program can mean its rollback for any statement since the savepoint. */
export function trackSavepoint(nested: KnexSavepoint, outer: object, hasCallback: boolean): void {
  const savepoint = nested.savepoint.bind(nested)
  const parent = sendersByClient.get(outer)
  nested.savepoint = (connection) => {
    sendersByClient.set(nested.trxClient, hasCallback ? new NestedTransaction({ parent }) : parent)
    return savepoint(connection)
  }
}
