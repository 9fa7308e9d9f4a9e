/** Reads a figure from a page, and a constant from a source file that need not export it. */

/** The code counts in bytes and milliseconds. */
const units: Readonly<Record<string, number>> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  s: 1000,
  second: 1000,
  seconds: 1000,
  minute: 60_000,
  minutes: 60_000,
  '%': 0.01,
}

const words: Readonly<Record<string, number>> = { a: 1, one: 1, three: 3, five: 5, ten: 10 }

const amountPattern = `\\d+(?:[,.]\\d+)*|${Object.keys(words).join('|')}`
const figurePattern = `(${amountPattern})(?: (${Object.keys(units).join('|')})\\b| (%))?`

/** Returns the figure that stands at `{}` of a phrase. The page must have the phrase once. */
export function figureIn(page: string, phrase: string): number {
  const pattern = phrase
    .split('{}')
    .map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'))
    .join(figurePattern)
  const matches = [...page.replace(/\s+/g, ' ').matchAll(new RegExp(pattern, 'g'))]
  if (matches.length !== 1) throw new Error(`the page has '${phrase}' ${matches.length} times`)
  const [, amount = '', unit, percent] = matches[0] as RegExpExecArray
  const number = words[amount] ?? Number(amount.replaceAll(',', ''))
  return number * (units[unit ?? percent ?? ''] ?? 1)
}

/**
 * Returns the value of the first constant or property with this name. That value must be a product
 * of numbers, powers and other constants of the file, or the first value of `defineLimit`.
 */
export function valueIn(source: string, name: string): number {
  const definition = new RegExp(
    `\\b${name}(?:(?:: number)? =|:) (?!number\\b)(?:defineLimit\\(.*?, )?([\\w.* ]+)`,
  )
  const product = definition.exec(source)?.[1]
  if (product === undefined) throw new Error(`the source has no constant ${name}`)
  const factors = product.split(' * ').map((factor) => {
    const [base = '', exponent = '1'] = factor.trim().split(' ** ')
    const value = /^\d/.test(base) ? Number(base.replaceAll('_', '')) : valueIn(source, base)
    return value ** Number(exponent)
  })
  return factors.reduce((result, factor) => result * factor)
}
