// A limit for the requests of each user, across all instances. A window begins with the user's
// first request, and one key counts the requests in it.

export class RateLimited extends Error {
  constructor(retryAfterMs) {
    super('too many requests')
    this.retryAfterMs = retryAfterMs
  }
}

/** Counts a request, or throws `RateLimited`. A refused request writes nothing. */
export async function countRequest(store, user, { limit, windowMs, now = Date.now() }) {
  await store.update(`limits/${user}`, (stored) => {
    const { count, endsAt } = stored?.endsAt > now ? stored : { count: 0, endsAt: now + windowMs }
    if (count >= limit) throw new RateLimited(endsAt - now)
    return { count: count + 1, endsAt }
  })
}

/** Deletes the windows that have ended. Call it periodically, for example with `store.every`. */
export async function deleteEndedWindows(store, now = Date.now()) {
  for await (const { key, value, modRevision } of store.entries({ prefix: 'limits/' })) {
    if (value.endsAt > now) continue
    // The user may have begun a new window since the key was read.
    await store.transaction({ if: [{ key, modRevision }], do: [{ delete: key }] })
  }
}
