/**
 * Parses durations, sizes, integers and booleans, for flags, variables, files and options. Each
 * parser returns null for text that it cannot read without a guess, such as `1,5s`; the caller
 * reports where the text was. docs/reference/command-line.md lists the forms.
 */

/** Removes spaces and quotes around a value. `docker --env-file` and cmd.exe pass them on. */
export function unquoted(text: string): string {
  return text.trim().replace(/^(?:"(.*)"|'(.*)')$/, '$1$2')
}

/** The milliseconds of each unit. Months and years are missing, because their lengths vary. */
const timeUnits: readonly (readonly [RegExp, number])[] = [
  [/^ns$/i, 1e-6],
  [/^[uµμ]s$/i, 1e-3],
  [/^(ms|msecs?|millis|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1000],
  // Only a lowercase `m` means minutes, because `M` means months in other programs.
  [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
]

const decimalPattern = String.raw`\d+(?:\.\d*)?|\.\d+`
const bareNumberPattern = new RegExp(`^(?:${decimalPattern})$`)
const durationPartPattern = new RegExp(String.raw`(${decimalPattern})\s*(\p{L}+)\s*`, 'guy')
const sizePattern = new RegExp(String.raw`^(${decimalPattern})\s*(?:([kmgt])(i?)b?)$`, 'i')

/** Caches the last parsed duration, because programs pass the same `ttl` to many calls. */
let lastDuration: { text: string; bareUnitMs: number; ms: number | null } | null = null

/**
 * Parses a duration such as `250ms`, `1.5s`, `5 min`, `1h30m` or `1d` into milliseconds. Accepts
 * all non-negative Go durations. A number without a unit is multiplied by `bareUnitMs`.
 */
export function parseDuration(text: string, bareUnitMs: number): number | null {
  if (lastDuration?.bareUnitMs !== bareUnitMs || lastDuration.text !== text) {
    lastDuration = { text, bareUnitMs, ms: readDuration(text, bareUnitMs) }
  }
  return lastDuration.ms
}

function readDuration(text: string, bareUnitMs: number): number | null {
  const given = unquoted(text).replace(/^\+/, '')
  if (bareNumberPattern.test(given)) return roundOffFloatError(Number(given) * bareUnitMs)
  let ms = 0
  let length = 0
  for (const [part, count, unit = ''] of given.matchAll(durationPartPattern)) {
    ms += Number(count) * (timeUnits.find(([names]) => names.test(unit))?.[1] ?? Number.NaN)
    length += part.length
  }
  return length > 0 && length === given.length ? roundOffFloatError(ms) : null
}

/** Rounds off floating-point error, so that 1.1 * 1000 gives 1100. Returns null if not finite. */
function roundOffFloatError(value: number): number | null {
  return Number.isFinite(value) ? Number(value.toPrecision(15)) : null
}

/** Parses a size such as `4096`, `2GB` (powers of 1000) or `1.5 GiB` (powers of 1024) as bytes. */
export function parseSize(text: string): number | null {
  const [, count, prefix, binary] = sizePattern.exec(unquoted(text)) ?? []
  if (prefix === undefined) return parseWholeNumber(unquoted(text).replace(/(b|bytes?)$/i, ''))
  const unit = (binary === '' ? 1000 : 1024) ** ('kmgt'.indexOf(prefix.toLowerCase()) + 1)
  const bytes = Math.round(Number(count) * unit)
  return Number.isSafeInteger(bytes) ? bytes : null
}

/** Parses an integer such as `2000000`, `2_000_000`, `2,000,000`, `2 000 000`, `2e6` or `0x10`. */
export function parseWholeNumber(text: string): number | null {
  const given = unquoted(text).replace(/^\+/, '')
  const isGrouped = /^[1-9]\d{0,2}([,_\s]\d{3})+$/.test(given)
  if (!isGrouped && !/^(\d+(\.0)?|\d+(\.\d+)?e\+?\d+|0x[\da-f]+)$/i.test(given)) return null
  const value = Number(given.replace(/[,_\s]/g, ''))
  return Number.isSafeInteger(value) ? value : null
}

/** Parses a boolean, in the spellings of Go and of YAML 1.1. Empty text means false. */
export function parseSwitch(text: string): boolean | null {
  if (/^(1|t|true|y|yes|on)$/i.test(unquoted(text))) return true
  return /^(|0|f|false|n|no|off)$/i.test(unquoted(text)) ? false : null
}
