/**
 * Finds the errors of statements that end as unhandled rejections. An ORM or an async function
 * awaits such a statement, so only Node can tell that the program never receives the error.
 */

/** The errors that one transaction has thrown. */
const ownersByError = new WeakMap<object, UnhandledErrors>()
const listeningOwners = new Set<UnhandledErrors>()

/** The number of ORM errors that can wrap the error of a statement. */
const wrappersMax = 4

export class UnhandledErrors {
  /** The errors that are still unhandled, by their promise where Node names it. */
  readonly errors: Map<unknown, object> = new Map()

  /** Watches an error until `close`. Node reports it after the current turn of the event loop. */
  watch(error: unknown): void {
    ownersByError.set(Object(error), this)
    if (listeningOwners.size === 0) {
      process.on('uncaughtExceptionMonitor', onUnhandled)
      // The first listener for this event would keep Node from ending the process.
      if (process.listenerCount('unhandledRejection') > 0)
        process.prependListener('unhandledRejection', onRejection).on('rejectionHandled', onHandled)
    }
    listeningOwners.add(this)
  }

  close(): void {
    if (!listeningOwners.delete(this) || listeningOwners.size > 0) return
    process.off('uncaughtExceptionMonitor', onUnhandled)
    process.off('unhandledRejection', onRejection).off('rejectionHandled', onHandled)
  }
}

function onRejection(reason: unknown, promise: unknown): void {
  onUnhandled(reason, promise)
  if (process.listenerCount('unhandledRejection') > 1) return
  // The program has removed its own listener, so hand the rejection back to Node.
  process.off('unhandledRejection', onRejection)
  void Promise.reject(reason)
}

/** A program can begin a statement early, and catch its error when it needs the result. */
function onHandled(promise: unknown): void {
  for (const owner of listeningOwners) owner.errors.delete(promise)
}

function onUnhandled(reason: unknown, promise: unknown): void {
  let error = Object(reason)
  for (let depth = 0; depth <= wrappersMax; depth++) {
    ownersByError.get(error)?.errors.set(promise, error)
    // The properties in which Sequelize, TypeORM, Prisma and the others keep the original error.
    error = Object(
      error.parent ?? error.driverError ?? error.meta?.driverAdapterError ?? error.cause,
    )
  }
}
