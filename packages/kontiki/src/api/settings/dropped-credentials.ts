/**
 * Refuses a `secret` or `tls` that is lost when the settings are copied. Using the setting instead
 * would silently cut this process off from a cluster that already runs without it.
 */
import { OptionError } from '../../base/options.ts'

/** `used` is the copy of the settings that `opener` works with. */
export function refuseDroppedCredentials(opener: string, given: object, used: object): void {
  for (const name of ['secret', 'tls']) {
    if (name in used || !hasValue(given, name)) continue
    throw new OptionError(
      name,
      `must be a plain property, because ${opener} does not read one that is inherited, a getter ` +
        `of a class, or not enumerable. Pass { ...settings, ${name}: settings.${name} }. For a ` +
        'running cluster, see docs/operations/tls.md#close-an-open-cluster',
    )
  }
}

function hasValue(settings: object, name: string): boolean {
  try {
    return Reflect.get(settings, name) !== undefined
  } catch {
    // A strict configuration object throws for a name that is not set.
    return false
  }
}
