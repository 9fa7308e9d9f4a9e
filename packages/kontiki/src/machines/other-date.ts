/** Shows whether a migration depends on the clock: its second trial runs with another timestamp. */

/** Changes each part of a date, from the year to the millisecond. */
const shiftMs = 400 * 86_400_000 + 3_661_001

/** Calls a synchronous function, during which `Date` is ahead. */
export function atOtherDate<Result>(action: () => Result): Result {
  const real = Date
  const { constructor: usual } = real.prototype
  // A module that is loaded meanwhile may keep the proxy.
  const now = (): number => real.now() + (Date === other ? shiftMs : 0)
  const other: DateConstructor = new Proxy(real, {
    get: (_, key) => (key === 'now' ? now : Reflect.get(real, key)),
    apply: () => new real(now()).toString(),
    construct: (_, given, kind) => Reflect.construct(real, given.length ? given : [now()], kind),
  })
  Reflect.set(globalThis, 'Date', other)
  Reflect.set(real.prototype, 'constructor', other)
  try {
    return action()
  } finally {
    Reflect.set(globalThis, 'Date', real)
    Reflect.set(real.prototype, 'constructor', usual)
  }
}
