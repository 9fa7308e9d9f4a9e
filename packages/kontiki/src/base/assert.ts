/**
 * Assertions about our own code. They are also active in production: a server that has broken an
 * invariant must stop before it sends false information (§8.3). Errors that can have an external
 * cause are never assertions.
 */

/** Thrown when our own code has broken an invariant. It must not be caught in order to continue. */
export class AssertionError extends Error {
  readonly code = 'ASSERTION_FAILED'
  override readonly name = 'AssertionError'
}

/** Throws {@link AssertionError} unless `condition` holds. `message` states what must be true. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(`assertion failed: ${message}`)
}

/**
 * Throws {@link AssertionError}. In frequently executed code, `if (wrong) broken(...)` builds the
 * message only if it is needed.
 */
export function broken(message: string): never {
  throw new AssertionError(`assertion failed: ${message}`)
}

/** Ends a `switch` over a union. A new member of the union then causes a compile error here. */
export function unreachable(value: never): never {
  const shown = (value as { readonly kind?: unknown } | null)?.kind ?? value
  throw new AssertionError(`assertion failed: unreachable value ${String(shown)}`)
}
