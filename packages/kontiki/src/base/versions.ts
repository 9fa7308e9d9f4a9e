/** The versions that a server announces. docs/internals/formats.md lists all versions. */

/** The version of this package. */
export const releaseVersion: string = '0.11.0'

/** The version of the protocol on a server's port. Servers of different versions do not connect. */
export const protocolVersion: number = 3
