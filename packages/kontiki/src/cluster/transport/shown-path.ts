/** Keeps a private key or a secret out of the error, if it was passed in place of a path. */
import { existsSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'
import { looksLikePath } from './weak-secret.ts'

/** A little less than the shortest secret, which can lose slashes when it is resolved as a path. */
const hiddenLengthMin = 28

const hiddenPart = '<hidden: this may be a key or a secret, but must be a path>'

/** Returns the path of an unreadable TLS file for a message, without a part that may be secret. */
export function shownPath(path: string): string {
  // These names were appended to the setting, if that is a directory.
  const given = path.replace(/[\\/](ca\.crt|tls\.crt|tls\.key)$/, '')
  let existing = given
  while (!existsSync(existing) && dirname(existing) !== existing) existing = dirname(existing)
  const missing = relative(existing, given).replaceAll(sep, '/')
  const isPath = looksLikePath(missing) || /\.(pem|crt|cert|key)$/.test(missing)
  return isPath || missing.length < hiddenLengthMin ? path : join(existing, hiddenPart)
}
