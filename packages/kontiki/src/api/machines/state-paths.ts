/** The places of values in the state of a `defineMachine`, for error messages and digests. */
import type { Unsupported } from './state-objects.ts'

export interface Path {
  /** Null for the state itself. */
  readonly parent: Path | null
  /** The key of a property or of a Map, or the position among the `keys` or `values`. */
  readonly step: unknown
  readonly via: 'property' | 'get' | 'keys' | 'values'
  /** The hash of the whole path; null until a digest has needed it. */
  hash: number | null
}

/** The maximum length of a path in an error. A longer path is shortened in the middle. */
const pathLengthMax = 400

/** Returns a path as a program would write it, such as `state.users.get("ada").name`. */
export function pathText(last: Path): string {
  let text = ''
  for (let path = last; path.parent !== null; path = path.parent) text = stepText(path) + text
  const half = pathLengthMax / 2
  if (text.length > pathLengthMax) text = `${text.slice(0, half)}…${text.slice(-half)}`
  return `state${text}`
}

function stepText({ step, via }: Path): string {
  if (via === 'keys' || via === 'values') return `.${via}()[${step}]`
  if (typeof step === 'object' && step !== null) return '.get(…)'
  const key = typeof step === 'string' ? JSON.stringify(step) : String(step)
  if (via === 'get') return `.get(${key})`
  if (typeof step === 'string' && /^[a-z_$][\w$]*$/i.test(step)) return `.${step}`
  return `[${/^\d+$/.test(String(step)) ? step : key}]`
}

export function unsupportedError(path: Path, { problem }: Unsupported): TypeError {
  return new TypeError(
    `${pathText(path)} ${problem}, which the default snapshot cannot restore: ` +
      'keep only data in the state, or define snapshot and restore',
  )
}
