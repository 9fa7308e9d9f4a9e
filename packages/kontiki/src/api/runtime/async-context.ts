/**
 * Sockets, timers and batches serve many calls, but keep the async context of only one call. A
 * user's function must not run in that context: its `AsyncLocalStorage` would have the values of
 * another request.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import type { Codec } from '../../consensus/state-machine/index.ts'

/** Binds a function to the current async context. It is much cheaper than `AsyncResource.bind`. */
export function bindAsyncContext<Given extends unknown[], Result>(
  action: (...given: Given) => Result,
): (...given: Given) => Result {
  const context = new AsyncResource('kontiki')
  return (...given) => context.runInAsyncScope(action, undefined, ...given)
}

/** The callback of an SQL transaction that the caller is part of. */
export const runningCallback: AsyncLocalStorage<object | undefined> = new AsyncLocalStorage()

/** Starts long-lived work, which is no part of the transaction whose callback starts it. */
export function outsideCallbacks<Result>(start: () => Result): Result {
  return runningCallback.getStore() === undefined ? start() : runningCallback.run(undefined, start)
}

/** Decodes in the async context in which it was created. A class is cheaper than closures. */
export class BoundDecoder<Value> {
  readonly #context = new AsyncResource('kontiki')
  readonly #codec: Codec<Value>

  constructor(codec: Codec<Value>) {
    this.#codec = codec
  }

  decode(bytes: Uint8Array): Value {
    return this.#context.runInAsyncScope(this.#codec.decode, this.#codec, bytes)
  }
}
