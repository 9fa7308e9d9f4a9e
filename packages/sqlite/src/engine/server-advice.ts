/**
 * Rewords errors for the operator of a server. Their own texts cannot change: they can be results
 * of log entries, which members of two releases compare.
 */
import { kindOf } from '../sql/errors.ts'
import { settingName } from './setting-names.ts'

export function withServerAdvice(message: string, error: unknown): string {
  const kind = kindOf(error)
  if (kind === 'refusedVacuum') return `${message}: run \`.backup FILE\` in \`kontiki sql\``
  if (kind === 'skippedEntry') return message.replace('skipEntry', settingName('skipEntry'))
  return message
}
