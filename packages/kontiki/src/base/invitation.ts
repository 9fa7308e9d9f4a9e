/**
 * Tokens for joining a cluster. A learner that was added with a token has an *invitation* in the
 * configuration, in the place of its incarnation. When the server presents the token, the leader
 * replaces the invitation by the server's incarnation, so the token works once, whichever server
 * leads or crashes.
 *
 * An invitation is 52 bits of the SHA-256 of the token's 128 random bits. A member that has read it
 * could find a matching token with about 2^52 hashes. The incarnation is not derived from the
 * token, or an emptied server with the token in its unit file would vote again.
 */

/** Incarnations are below 2^52. Numbers from 2^52 up are invitations (hashes of join tokens). */
const invitationMin = 2 ** 52

/** The number of random bytes in a token, which is written in hexadecimal. */
export const joinTokenBytes = 16

export function isJoinToken(text: unknown): text is string {
  return typeof text === 'string' && text.length === 2 * joinTokenBytes && /^[\da-f]+$/.test(text)
}

export function isInvitation(incarnation: number): boolean {
  return incarnation >= invitationMin
}

/** Returns the invitation for a token. `hash` returns a SHA-256 in hexadecimal. */
export function invitationFor(token: string, hash: (text: string) => string): number {
  return invitationMin + Number.parseInt(hash(token).slice(0, 13), 16)
}

/**
 * Returns 16 bits of an invitation, for the handshake. They are enough to detect a wrong join
 * token, and too few to search for a matching token.
 */
export function tokenHintOf(invitation: number): number {
  return invitationMin + (invitation % 2 ** 16)
}
