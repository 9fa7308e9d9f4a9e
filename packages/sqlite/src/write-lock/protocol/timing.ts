/** The times on which the leader and the clients of the write lock agree. */

/** The write lock or a place in the queue is lost if its client is silent for this long. */
export const leaseMs = 2000

/** A waiting client asks again after this time, before its request would time out. */
export const askEveryMs = 400

/** The client that has the write lock renews its lease at this interval. */
export const renewEveryMs = 250

/**
 * The leader parks a command for at most this long. A longer wait belongs in the client, which can
 * end it with a known outcome.
 */
export const parkMsMax = 100

/**
 * A client uses its pass only this soon after the leader has accepted it. Later, there may be
 * another leader, or a slow entry, behind which even a refusal would come too late.
 */
export const passFreshMs = 200

/** How long a new leader waits for the client that got the write lock from its predecessor. */
export const reservationMs: number = 2 * askEveryMs
