/**
 * Notices commands that read the wall clock or `Math.random()`. The members can agree on such a
 * value if it is rounded, but no replay reproduces it.
 *
 * The class `Date` is never replaced, because correct programs depend on its identity. Instead, the
 * result of `new Date()` is recognised by its value when one of its methods is called.
 */
import type { ClockWatch } from '../../consensus/state-machine/index.ts'
import { runtimeId } from './runtime-id.ts'

type AnyFunction = (...given: unknown[]) => unknown

/** Receives the calls of built-in functions. */
interface Observer {
  clockRead(): void
  dateUsed(date: Date): void
}

/** A date of the state that is at most this far ahead shows that the state contains deadlines. */
const deadlineAheadMaxMs = 60_000

const datePrototype = Date.prototype
const { getTime } = datePrototype
const currentTime = (): number => getTime.call(new Date())

let observer: Observer | null = null

/** Each function restores one built-in function. */
const undos: (() => void)[] = []

export function createClockWatch(): ClockWatch {
  /** Only the first use of a date counts, because the clock passes each deadline at some point. */
  const usedDates = new WeakSet<Date>()
  let firstCommandAt = Number.POSITIVE_INFINITY
  return {
    isOn: false,
    wasRead: false,
    runtimeId,
    run(command) {
      if (this.wasRead) return command()
      const startedAt = currentTime()
      firstCommandAt = Math.min(firstCommandAt, startedAt)
      return observe(command, {
        clockRead: () => {
          this.wasRead = true
        },
        dateUsed: (date) => {
          const time = getTime.call(date)
          if (time < startedAt || usedDates.has(date)) return
          usedDates.add(date)
          this.wasRead ||= time <= currentTime()
        },
      })
    },
    inspect(readState) {
      const now = currentTime()
      const times: number[] = []
      const result = observe(readState, {
        clockRead() {},
        dateUsed: (date) => times.push(getTime.call(date)),
      })
      const hasDeadlines = times.some((time) => time > now && time <= now + deadlineAheadMaxMs)
      this.wasRead ||= !hasDeadlines && times.some((time) => time >= firstCommandAt && time <= now)
      return result
    },
  }
}

function observe<Result>(action: () => Result, current: Observer): Result {
  if (undos.length === 0) wrapBuiltIns()
  observer = current
  try {
    return action()
  } finally {
    observer = null
  }
}

/** This takes longer than most commands, so the wrappers stay for the whole batch of commands. */
function wrapBuiltIns(): void {
  wrap(Date, 'now', noteRead)
  wrap(Math, 'random', noteRead)
  wrap(globalThis.Intl?.DateTimeFormat.prototype, 'format', noteFormat)
  wrap(globalThis.Intl?.DateTimeFormat.prototype, 'formatToParts', noteFormat)
  for (const key of Object.getOwnPropertyNames(datePrototype)) {
    if (key !== 'constructor') wrap(datePrototype, key, noteDate)
  }
  void Promise.resolve().then(() => {
    for (const undo of undos.splice(0)) undo()
  })
}

/** Calls `note` before each call of a method, unless the method is missing or frozen. */
function wrap(
  owner: object | undefined,
  key: string,
  note: (receiver: unknown, given: unknown[]) => void,
): void {
  const original = owner && Reflect.getOwnPropertyDescriptor(owner, key)
  if (owner === undefined || original === undefined) return
  const wrapped = (method: unknown): unknown => {
    if (typeof method !== 'function') return method
    return new Proxy(method as AnyFunction, {
      apply(real, receiver, given) {
        note(receiver, given)
        return Reflect.apply(real, receiver, given)
      },
    })
  }
  const value = wrapped(original.value)
  function get(this: unknown): unknown {
    return wrapped(original?.get?.call(this))
  }
  Reflect.defineProperty(owner, key, 'value' in original ? { value } : { get })
  undos.push(() => {
    // The program may have replaced the method meanwhile.
    if (Reflect.getOwnPropertyDescriptor(owner, key)?.value !== value) return
    Reflect.defineProperty(owner, key, original)
  })
}

function noteRead(): void {
  observer?.clockRead()
}

/** The methods of `Intl.DateTimeFormat` format the current time by default. */
function noteFormat(_: unknown, [date]: unknown[]): void {
  if (date === undefined) noteRead()
}

function noteDate(receiver: unknown): void {
  try {
    observer?.dateUsed(receiver as Date)
  } catch {
    // The receiver is not a date. The method itself decides whether that is an error.
  }
}
