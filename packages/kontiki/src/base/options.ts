/** Functions that validate options and settings, and the error that they throw. */
import { KontikiError } from './errors.ts'

/** An invalid option. The message names the option and the values that it accepts. */
export class OptionError extends KontikiError<'INVALID_OPTION'> {
  static override readonly brand: string = 'kontiki.OptionError'
  override readonly name = 'OptionError'
  declare readonly code: 'INVALID_OPTION'
  readonly option: string
  /** The message without the name of the option. */
  readonly problem: string

  constructor(option: string, problem: string) {
    super('INVALID_OPTION', 'notApplied', `${option} ${problem}`)
    this.option = option
    this.problem = problem
  }
}

/**
 * Throws if `given` has an option that does not exist, since a misspelt name would otherwise have
 * no effect. Options that are undefined count as omitted.
 */
export function checkNames(what: string, given: unknown, known: readonly string[]): void {
  if (!isOptionsObject(given)) {
    throw new OptionError(what, `must be an object; it is ${shown(given)}`)
  }
  for (const name of Object.keys(given)) {
    if (known.includes(name) || given[name] === undefined) continue
    const nearest = nearestName(name, known)
    const advice = nearest === null ? '' : `; the nearest is ${nearest}`
    throw new OptionError(name, `is no option of ${what}, which are ${known.join(', ')}${advice}`)
  }
}

/** Returns the settings of a call. Throws if they are no object, or have an unknown option. */
export function knownOptions<Settings extends object>(
  what: string,
  given: Settings,
  known: readonly (keyof NoInfer<Settings> & string)[],
): Settings {
  if (given === null) return {} as Settings
  if (!isOptionsObject(given)) {
    const rule = `must be an object with some of ${known.join(', ')}`
    throw new OptionError('settings', `of ${what} ${rule}; they are ${shown(given)}`)
  }
  checkNames(what, given, known)
  return given
}

/** A date, a signal or a promise has no option names, so it would count as no settings. */
function isOptionsObject(given: unknown): given is Record<string, unknown> {
  const tag = Object.prototype.toString.call(given)
  return tag === '[object Object]' || tag === '[object Module]'
}

/** Returns a copy without the options that are undefined, which would override their defaults. */
export function withoutUndefined<Options extends object>(given: Options | undefined): Options {
  const present = Object.entries(given ?? {}).filter(([, value]) => value !== undefined)
  return Object.fromEntries(present) as Options
}

/** Throws unless the value is true, false or undefined. */
export function checkSwitch(option: string, value: unknown): void {
  if (value === undefined || typeof value === 'boolean') return
  throw new OptionError(option, `must be true or false; it is ${shown(value)}`)
}

/** Throws unless the value is a number from `least` up. */
export function checkNumber(option: string, value: unknown, least: number): void {
  if (Number.isFinite(value) && (value as number) >= least) return
  throw new OptionError(option, `must be a number from ${least} up; it is ${shown(value)}`)
}

/** Throws unless the value is an integer from 1 up. */
export function checkCount(option: string, value: unknown): void {
  if (Number.isSafeInteger(value) && (value as number) >= 1) return
  throw new OptionError(option, `must be a whole number from 1 up; it is ${shown(value)}`)
}

/** Formats a value for an error message. Strings are quoted, to distinguish them from numbers. */
export function shown(value: unknown): string {
  return typeof value === 'string' ? `'${value}'` : plainText(value)
}

/** Like `String`, but also accepts an object without a prototype, such as a parsed query string. */
export function plainText(value: unknown): string {
  try {
    return String(value)
  } catch {
    return 'an object'
  }
}

/** Returns the known name that a user may have meant; null if none is similar. */
export function nearestName(name: string, known: readonly string[]): string | null {
  const given = name.toLowerCase()
  const distanceTo = (one: string): number => editDistance(given, one.toLowerCase())
  const similar = known.filter((one) => distanceTo(one) <= 2 || one.toLowerCase().includes(given))
  return similar.sort((a, b) => distanceTo(a) - distanceTo(b))[0] ?? null
}

/** Returns how many characters must be added, removed or replaced (Levenshtein's distance). */
function editDistance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, at) => at)
  for (const character of from) {
    const next = [(row[0] as number) + 1]
    for (let at = 0; at < to.length; at++) {
      const replaced = (row[at] as number) + (character === to[at] ? 0 : 1)
      next.push(Math.min(replaced, (row[at + 1] as number) + 1, (next[at] as number) + 1))
    }
    row = next
  }
  return row[to.length] as number
}
