/**
 * Keeps a loop of awaited calls from blocking the event loop. A call that is answered or rejected
 * without I/O settles in a microtask, so such a loop would let no timer run, and no heartbeat be
 * sent. So once a turn of the event loop has lasted for some time, calls settle in the next turn.
 * They still begin at once, and the calls of one method keep the order of their results.
 */
import type { CallClock } from '../calls/index.ts'

type Pacer = <Value>(clock: CallClock, promise: Promise<Value>) => Promise<Value>

/** Returns a function that defers one method's results to the next turn if this turn is long. */
export function createPacer(): Pacer {
  // Counts deferred calls. While one is pending, later calls are wrapped too, to keep their order.
  const pending = new WeakMap<CallClock, { count: number }>()
  let total = 0
  return (clock, promise) => {
    if (!clock.pace?.() && (total === 0 || !pending.get(clock)?.count)) return promise
    const calls = pending.get(clock) ?? { count: 0 }
    pending.set(clock, calls)
    calls.count += 1
    total += 1
    const settle = () => {
      calls.count -= 1
      total -= 1
      return clock.pace?.()?.then(() => promise)
    }
    return promise.then(
      (value) => settle() ?? value,
      (error) => settle() ?? Promise.reject(error),
    )
  }
}

/**
 * Wraps the methods of a class with `createPacer`, so that loops of their promises and async
 * generators yield to the event loop. Each class with public async methods calls this once.
 */
export function paceMethods<Self extends object>(
  prototype: Self,
  clockOf: (self: Self) => CallClock,
  except: readonly string[] = [],
): void {
  const descriptors = Object.entries(Object.getOwnPropertyDescriptors(prototype))
  for (const [name, { value: method }] of descriptors) {
    if (typeof method !== 'function' || name === 'constructor' || except.includes(name)) continue
    const paced = createPacer()
    function call(this: Self, ...given: unknown[]): unknown {
      const result = Reflect.apply(method as () => unknown, this, given)
      // The method was called without `this`, so there is no clock, and the call has failed anyway.
      if (this === undefined) return result
      if (result instanceof Promise) return paced(clockOf(this), result)
      if (isAsyncGenerator(result)) {
        const [clock, next] = [clockOf(this), result.next.bind(result)]
        result.next = (...values) => paced(clock, next(...values))
      }
      return result
    }
    Object.defineProperties(call, { name: { value: name }, length: { value: method.length } })
    Object.defineProperty(prototype, name, { value: call })
  }
}

function isAsyncGenerator(value: unknown): value is AsyncGenerator {
  return (value as Partial<AsyncGenerator> | undefined)?.[Symbol.asyncIterator] !== undefined
}
