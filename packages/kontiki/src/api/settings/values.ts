/**
 * Parsers for the values of settings. A program often passes a string that it has read from an
 * environment variable or a file, such as `'5m'`, `'2GB'` or `'true'`.
 */

import { inspect } from 'node:util'
import { checkNames, checkSwitch, OptionError } from '../../base/options.ts'
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseWholeNumber,
  unquoted,
} from '../../base/quantities.ts'
import { isUrl } from '../../base/realms.ts'
import { plainAddress } from '../../base/server-address.ts'
import { userPath } from '../../cluster/disk/index.ts'

/** Returns the value of a setting, or throws an {@link OptionError} with the setting's name. */
export type Parser = (value: unknown, name: string) => unknown

/** Returns a parser that converts strings, and passes other values on. It checks no ranges. */
function fromText(parse: (text: string) => unknown, expected: string): Parser {
  return (value, name) => {
    if (typeof value !== 'string') return value
    const parsed = parse(value)
    if (parsed !== null) return parsed
    throw new OptionError(name, `must be ${expected}; it is '${value}'`)
  }
}

export const duration: Parser = fromText(
  (text) => (/^infinity$/i.test(unquoted(text)) ? Infinity : parseDuration(text, 1)),
  "milliseconds, or a time such as '1.5s' or '5m'",
)

export const bytes: Parser = fromText(
  parseSize,
  "a number of bytes, or a size such as '64MiB' or '1.5GB'",
)

export const number: Parser = fromText((text) => {
  // '2.000' is refused, because it can mean two or two thousand.
  const isFraction = /^(0\.\d+|\d+\.\d{1,2})$/.test(unquoted(text))
  return parseWholeNumber(text) ?? (isFraction ? Number(unquoted(text)) : null)
}, 'a number')

export function path(value: unknown, name: string): unknown {
  try {
    return typeof value === 'string' ? userPath(value) : value
  } catch (error) {
    throw new OptionError(name, `cannot be used: ${(error as Error).message}`)
  }
}

export const address: Parser = fromText(plainAddress, 'an address')

export function boolean(value: unknown, name: string): unknown {
  const parsed = typeof value === 'string' ? (parseSwitch(value) ?? value) : value
  checkSwitch(name, parsed)
  return parsed
}

export function booleanOrUrl(value: unknown, name: string): unknown {
  if (typeof value === 'string' && /[./]/.test(value)) {
    throw new OptionError(name, 'must be true, false or a URL object, not the text of a path')
  }
  return isUrl(value) ? value : boolean(value, name)
}

export function signal(value: unknown, name: string): unknown {
  if (value instanceof AbortSignal) return value
  throw new OptionError(name, `must be an AbortSignal; it is ${inspect(value, { depth: 0 })}`)
}

/**
 * Parses a nested object of options, such as `raft`. Each option's name determines its unit.
 * Options that are `undefined` are dropped, because they would override their defaults.
 */
export function group(value: unknown, name: string): unknown {
  checkNames(name, value, Object.keys(Object(value)))
  const options = Object.entries(value as object).filter(([, one]) => one !== undefined)
  const parsed = options.map(([option, one]) => [option, parserByName(option)(one, option)])
  return Object.setPrototypeOf(Object.fromEntries(parsed), Object.getPrototypeOf(value))
}

function parserByName(option: string): Parser {
  if (option === 'sessions') return group
  if (option.endsWith('Ms')) return duration
  if (/bytes/i.test(option)) return bytes
  if (/(Max|Min|Growth)$/.test(option)) return number
  return (value) => (typeof value === 'string' ? (parseSwitch(value) ?? value) : value)
}
