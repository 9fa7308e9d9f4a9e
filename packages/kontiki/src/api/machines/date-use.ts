/**
 * Decides whether the class `Date` is replaced while a command or procedure runs. Only that can
 * change the result of `new Date()`, but a correct program can depend on the class's identity.
 *
 * Replacing it for every command would give wrong results to code that tests `type === Date`, or
 * looks the class up in a table. A `new Date()` that the search misses makes the members differ
 * instead, which stops them. The decision cannot be learned from calls: the call that shows it has
 * already stored the real time, and a member that starts from a snapshot has not seen it.
 */
import type { DateReplacement } from '../../base/entry-time.ts'
import { reachableSources } from './reachable-code.ts'

/** Matches `new Date()`, `Date()` and a minifier's `new Date`. */
const currentDatePattern = /\bDate\s*\(\s*\)|\bnew\s+Date\b(?!\s*\()/

/** Matches `value.constructor === Date`, in either order. */
const constructorPattern =
  /\.constructor\s*[=!]==?\s*Date\b|\bDate\s*[=!]==?\s*[\w$.?]+\.constructor\b/g

/** Matches a comparison with the class, or its use as an argument, as in `handlers.get(Date)`. */
const identityPattern =
  /(?:[=!]=|\bcase)\s*Date\b(?![.(])|(?<!instanceof\s+)\bDate\s*[=!]=|[([,]\s*Date\s*[)\],]/

/** Matches any other use of a value's class, as in `handlers.get(value.constructor)`. */
const constructorUsePattern = /\bconstructor\b(?!\s*\()/

/** Matches the prefix in `globalThis.Date`. */
const globalPattern = /\bglobal(?:This)?\.(?=Date\b)/g

const replacements = new WeakMap<object, DateReplacement>()

export function dateReplacementFor(code: object): DateReplacement {
  let replacement = replacements.get(code)
  if (replacement === undefined) {
    replacement = chooseReplacement(reachableSources(code))
    replacements.set(code, replacement)
  }
  return replacement
}

function chooseReplacement(sources: readonly string[]): DateReplacement {
  const all = sources.join('\n').replace(globalPattern, '')
  if (!currentDatePattern.test(all)) return 'none'
  const rest = all.replace(constructorPattern, '')
  const comparesConstructor = rest !== all
  const needsRealClass =
    identityPattern.test(rest) || (comparesConstructor && constructorUsePattern.test(rest))
  if (!needsRealClass) return comparesConstructor ? 'globalAndConstructor' : 'global'
  // The comparison must keep its result, since a helper's `new Date()` may be only for a log.
  return currentDatePattern.test(sources[0] ?? '') ? 'globalAndConstructor' : 'none'
}
