/** Shifts `Date` during the second dry run of a migration, to detect one that reads the clock. */

/** An offset that changes every field of a date, from the year to the millisecond. */
const dateShiftMs = 400 * 86_400_000 + 3_661_001

/** Calls a synchronous function while the global `Date` is ahead by `dateShiftMs`. */
export function withShiftedDate<Result>(action: () => Result): Result {
  const real = Date
  const { constructor: usual } = real.prototype
  // Shift only while the proxy is the global `Date`, because code may keep a reference to it.
  const now = (): number => real.now() + (Date === other ? dateShiftMs : 0)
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
