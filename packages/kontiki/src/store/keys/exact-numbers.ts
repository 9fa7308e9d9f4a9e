/** Keeps `update` from rounding a number that a program in another language has stored. */
import { quoted } from '../../api/settings/index.ts'
import { type Codec, JsonError, textDecoderOf } from '../../consensus/state-machine/index.ts'
import { textOf } from '../protocol/index.ts'

/** A JavaScript number holds any 15 digits. */
const longNumber = /\d[\d.]{15}/

/** Matches an escape, a quote, or a number without its sign. */
const jsonTokens = /\\.|"|\d[\d.e+-]*/gi

/** Other languages print a floating-point number with up to this many digits. */
const floatDigitsMax = 17

/** Throws if a JSON codec would write one of the value's numbers back as a different number. */
export function checkNumbersAreExact(values: Codec<unknown>, value: Uint8Array): void {
  if (textDecoderOf(values) === undefined) return
  const text = textOf(value)
  if (!longNumber.test(text)) return
  let isInString = false
  for (const [token] of text.matchAll(jsonTokens)) {
    if (token === '"') isInString = !isInString
    else if (!isInString && isRounded(token)) {
      const problem = `the value has the number ${quoted(token)}, which JavaScript would round`
      throw new JsonError(`${problem}: store it as a string, or update it with values: textCodec`)
    }
  }
}

function isRounded(number: string): boolean {
  const digits = significantDigits(number)
  if (/\D/.test(number) && digits.length <= floatDigitsMax) return false
  return digits !== significantDigits(Number(number).toExponential())
}

function significantDigits(number: string): string {
  return /[1-9](\d*[1-9])?/.exec(number.replace(/\.|e.*/gi, ''))?.[0] ?? ''
}
