/**
 * Makes the callback of a Kysely transaction end after its unawaited statements. Kysely 0.29
 * refuses statements as soon as the callback has ended, without a call to its dialect, and commits
 * the others. It has no hook for an instance, so this wraps a method of its class.
 */

interface Transaction {
  getExecutor(): {
    readonly adapter: object
    provideConnection<Result>(use: (own: Connection) => Promise<Result>): Promise<Result>
  }
}

interface Connection {
  runCallback?(callback: () => unknown): Promise<unknown>
}

type Callback = (transaction: Transaction) => unknown

const wrappedPrototypes = new WeakSet<object>()

/** The adapters of Kontiki's dialects. The transactions of other dialects stay as they are. */
const ownAdapters = new WeakSet<object>()

/** Applies to the instances with this adapter, which it returns. `kysely` is the module. */
export function withDrainedCallbacks<Adapter>(kysely: object, adapter: Adapter): Adapter {
  ownAdapters.add(adapter as object)
  const prototype = Reflect.get(kysely, 'TransactionBuilder')?.prototype
  if (prototype === undefined || wrappedPrototypes.has(prototype)) return adapter
  wrappedPrototypes.add(prototype)
  const original = prototype.execute
  prototype.execute = function execute(callback: Callback, ...rest: unknown[]): unknown {
    const wrapped: Callback = (transaction) =>
      ownAdapters.has(transaction.getExecutor().adapter)
        ? callAndDrain(callback, transaction)
        : callback(transaction)
    return original.call(this, wrapped, ...rest)
  }
  return adapter
}

async function callAndDrain(callback: Callback, transaction: Transaction): Promise<unknown> {
  // Give the connection back at once, because the statements wait for it.
  const connection = await transaction.getExecutor().provideConnection(async (own) => own)
  const run = () => callback(transaction)
  return await (connection.runCallback?.(run) ?? run())
}
