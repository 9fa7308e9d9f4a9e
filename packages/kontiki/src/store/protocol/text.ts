/** Converts between the strings of programs and the bytes of the store's keys. */
import { utf8Encode } from '../../base/bytes.ts'
import { OptionError } from '../../base/options.ts'

/** Matches an unpaired surrogate. UTF-8 stores it as U+FFFD, so different keys would collide. */
const loneSurrogate = /\p{Surrogate}/u

/** Encodes a key with its prefix. */
export function bytesOf(key: string, prefix = ''): Uint8Array {
  const whole = typeof key === 'string' ? prefix + key : null
  if (whole !== null && !loneSurrogate.test(whole)) return utf8Encode(whole)
  throw new OptionError('key', 'must be a string of whole characters (well-formed Unicode)')
}

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/** Decodes UTF-8. A byte order mark stays, and invalid bytes become U+FFFD. */
export function textOf(bytes: Uint8Array): string {
  return decoder.decode(bytes)
}
