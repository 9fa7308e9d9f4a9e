/**
 * Notices commands that read the wall clock or `Math.random()`. The members can agree on such a
 * value if it is rounded, but no replay reproduces it.
 *
 * The built-in properties become getters, which return wrappers only while a command runs.
 * Replacing them takes longer than most commands, so they stay for the whole batch of commands.
 */
import type { ClockWatch } from '../state-machine/index.ts'
import { runtimeId } from './runtime-id.ts'

type AnyFunction = (...given: unknown[]) => unknown

/** The command that is running; null between two commands. */
let running: { readonly watch: ClockWatch; needsRealDate: boolean } | null = null

/** Each function restores one property. */
const undos: (() => void)[] = []

export function createClockWatch(): ClockWatch {
  return {
    isOn: false,
    wasRead: false,
    runtimeId,
    run(command) {
      if (this.wasRead) return command()
      if (undos.length === 0) interceptBuiltIns()
      running = { watch: this, needsRealDate: false }
      try {
        return command()
      } finally {
        running = null
      }
    },
  }
}

function interceptBuiltIns(): void {
  const watchedDate = watchedConstructor(Date)
  intercept(Date, 'now', watchedFunction)
  intercept(Math, 'random', watchedFunction)
  intercept(globalThis.Intl?.DateTimeFormat.prototype, 'format', watchedFormat)
  intercept(globalThis.Intl?.DateTimeFormat.prototype, 'formatToParts', watchedFormat)
  // Code that clones values compares `value.constructor` with `Date`, or with a reference to `Date`
  // from before the command. Both must hold, so the rest of such a command gets the real `Date`.
  intercept(Date.prototype, 'constructor', (real) => {
    if (running !== null) running.needsRealDate = true
    return real
  })
  intercept(globalThis, 'Date', (real) => (running?.needsRealDate ? real : watchedDate))
  void Promise.resolve().then(restoreBuiltIns)
}

function restoreBuiltIns(): void {
  for (const undo of undos.splice(0)) undo()
}

/** Passes the value of a property through `wrap` in a command, unless it is missing or frozen. */
function intercept(
  owner: object | undefined,
  key: string,
  wrap: (real: AnyFunction) => unknown,
): void {
  const original = owner && Reflect.getOwnPropertyDescriptor(owner, key)
  if (owner === undefined || original === undefined) return
  Reflect.defineProperty(owner, key, {
    get() {
      const real = original.get?.call(this) ?? original.value
      return running === null ? real : wrap(real)
    },
    set(value) {
      restoreBuiltIns()
      Reflect.set(this, key, value)
    },
  })
  undos.push(() => Reflect.defineProperty(owner, key, original))
}

function noteRead(): void {
  if (running !== null) running.watch.wasRead = true
}

function watchedFunction(real: AnyFunction): AnyFunction {
  return function (this: unknown) {
    noteRead()
    return real.call(this)
  }
}

/** The methods of `Intl.DateTimeFormat` format the current time by default. */
function watchedFormat(real: AnyFunction): AnyFunction {
  return function (this: unknown, date) {
    if (date === undefined) noteRead()
    return real.call(this, date)
  }
}

/** Watches `new Date()` and `Date()`. */
function watchedConstructor(real: DateConstructor): DateConstructor {
  const proxy: DateConstructor = new Proxy<DateConstructor>(real, {
    apply: watchedFunction(real),
    construct(_, given, kind) {
      if (given.length === 0) noteRead()
      return Reflect.construct(real, given, kind === proxy ? real : kind)
    },
  })
  return proxy
}
