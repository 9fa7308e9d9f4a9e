/** The versions that a server announces. docs/internals/formats.md lists all versions. */

/** The version of this package. */
export const releaseVersion: string = '0.12.0'

/** The version of the protocol on a server's port. Servers of different versions do not connect. */
export const protocolVersion: number = 3

/** The last release before this one. Members and workers of older releases are refused. */
export const lastRelease: string = '0.11.0'

/**
 * Returns why this release cannot run beside a process of `release`, with the remedy; null if it
 * can. A later release decides that itself.
 */
export function whyReleaseIsTooOld(subject: string, release: string): string | null {
  if (release.localeCompare(lastRelease, 'en', { numeric: true }) >= 0) return null
  return (
    `${subject} runs Kontiki ${release}, which cannot work with ${releaseVersion}; upgrade all ` +
    `members to ${lastRelease} first, or stop all members and start them with ${releaseVersion}`
  )
}
