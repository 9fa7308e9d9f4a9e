/**
 * Gives a command or procedure the time and the random numbers of its log entry, also through
 * `Date` and `Math.random`. Every member and every replay then gets the same values.
 *
 * Reading the clock is the most common way to make members differ. The replacement needs no
 * activation, because it changes only values that already differed between them.
 */
import { Random } from './random.ts'

/** The values of a log entry. */
export interface EntryValues {
  readonly index: number
  readonly dateMs: number
  readonly seed: Uint8Array
}

/** The time advances by 1 ms after this many reads, so that a loop that waits for it can end. */
const readsPerMs = 100_000

/**
 * Which references to the class `Date` are replaced. A table of classes needs the real
 * `date.constructor`, and `date.constructor === Date` needs the replaced one.
 */
export type DateReplacement = 'none' | 'global' | 'globalAndConstructor'

/**
 * Runs `action`, which calls a function of the program, with the values of an entry. Without a
 * replacement, `new Date()` gives the real time. A trial finds such a call by passing `helperTime`,
 * which then gives its time.
 */
export function withEntryTime<Result>(
  { index, dateMs, seed }: EntryValues,
  replacement: DateReplacement,
  action: () => Result,
  helperTime?: () => number,
): Result {
  // With `--frozen-intrinsics`, only the context has the entry's values.
  if (!Object.isExtensible(Math)) return action()
  const clock = Date
  const outerNow = clock.now
  const outerRandom = Math.random
  let isOver = false
  let reads = 0
  let numbers: Random | undefined
  // Both call the outer function, for the clock watch, and for code that keeps a reference to them.
  const now = (): number => {
    const outer = outerNow.call(clock)
    return isOver ? outer : dateMs + Math.floor(reads++ / readsPerMs)
  }
  const random = (): number => {
    const outer = outerRandom()
    if (isOver) return outer
    // The sequence is separate from that of `context.random`, and has 53 bits, as ids need.
    numbers ??= new Random(`Math.random ${index} ${seed.join()}`)
    return (numbers.uint32() * 2 ** 21 + (numbers.uint32() >>> 11)) / 2 ** 53
  }
  clock.now = now
  Math.random = random
  try {
    if (replacement !== 'none') return withDateClass(now, action, now, replacement)
    return helperTime === undefined ? action() : withDateClass(helperTime, action, now)
  } finally {
    isOver = true
    clock.now = outerNow
    Math.random = outerRandom
  }
}

/** An offset that changes every field of a date, from the year to the millisecond. */
export const dateShiftMs: number = 400 * 86_400_000 + 3_661_001

/**
 * Calls a synchronous function while the global `Date` takes the current time from `time`. If
 * `ownNow` is given, it is `Date.now`.
 */
export function withDateClass<Result>(
  time: () => number,
  action: () => Result,
  ownNow?: () => number,
  replacement: DateReplacement = 'globalAndConstructor',
): Result {
  const real = Date
  const { constructor: usual } = real.prototype
  // Use `time` only while the proxy is the global `Date`, because code may keep a reference to it.
  const now = (): number => (Date === other ? time() : real.now())
  const other: DateConstructor = new Proxy(real, {
    get: (_, key) => (key === 'now' ? (ownNow ?? now) : Reflect.get(real, key)),
    apply: () => new real(now()).toString(),
    construct: (_, given, kind) =>
      Reflect.construct(real, given.length ? given : [now()], kind === other ? real : kind),
  })
  Reflect.set(globalThis, 'Date', other)
  if (replacement !== 'global') Reflect.set(real.prototype, 'constructor', other)
  try {
    return action()
  } finally {
    Reflect.set(globalThis, 'Date', real)
    if (replacement !== 'global') Reflect.set(real.prototype, 'constructor', usual)
  }
}
