/** Makes the stack trace of a failed call name the program's line, at no cost to other calls. */
import { copyError, KontikiError } from 'kontiki/internal/base/errors.js'

/** Room for the frames of an adapter and its ORM, which can fill Node's default limit of ten. */
const libraryFramesMax = 20

/**
 * Returns a Kontiki error with the stack of the functions that await the current one. Call this in
 * the `catch` of an async function. The result is a copy, because several calls can share an error.
 */
export function withCallerStack(error: unknown): unknown {
  if (!(error instanceof KontikiError)) return error
  const limit = Error.stackTraceLimit
  // Unlike an assignment, `Reflect.set` does not throw with `--frozen-intrinsics`.
  if (limit > 0) Reflect.set(Error, 'stackTraceLimit', limit + libraryFramesMax)
  try {
    const copy = copyError(error)
    Error.captureStackTrace(copy, withCallerStack)
    return copy
  } finally {
    Reflect.set(Error, 'stackTraceLimit', limit)
  }
}
