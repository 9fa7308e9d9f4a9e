/** Identifies the JavaScript runtime, on which the results of some built-in functions depend. */
import { utf8Encode } from '../../base/bytes.ts'
import { crc32 } from '../../base/crc32.ts'

interface Globals {
  readonly process?: {
    readonly versions?: object
    readonly platform?: string
    readonly arch?: string
    readonly env?: Readonly<Record<string, string | undefined>>
  }
  readonly navigator?: { readonly userAgent?: string; readonly language?: string }
}

/** Returns a hash of the runtime's versions, its platform, its time zone and its locale. */
export function runtimeId(): number {
  const { process, navigator } = globalThis as Globals
  // `Intl` has the names of the time zone and the locale, but loading it would delay each start.
  const offsets = [0, 6].map((month) => new Date(2025, month).getTimezoneOffset())
  const locale = navigator?.language ?? (process?.env?.LC_ALL || process?.env?.LANG)
  const versions = process?.versions ?? navigator?.userAgent
  const text = JSON.stringify([versions, process?.platform, process?.arch, offsets, locale])
  // The top bit gives all ids the same encoded length, so a simulation runs alike on every runtime.
  return (crc32(utf8Encode(text), 0) | (1 << 31)) >>> 0
}
