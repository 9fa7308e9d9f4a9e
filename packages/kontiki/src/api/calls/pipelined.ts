/** Overlaps the requests that transfer a file in parts, as far as the link is fast. */

/** The most parts of one transfer that are in flight. */
const partsInFlightMax = 4

/** After a part that took longer, they go one at a time. More would only wait for the link. */
const quickPartMs = 250

/**
 * Calls `send` for each part, and yields the results in order. The first part is sent alone.
 * `inFlight` counts the part and those that it may wait for, so multiply its timeout by that
 * number. However the iteration ends, no call is in flight afterwards.
 */
export async function* pipelined<Part, Result>(
  parts: Iterable<Part> | AsyncIterable<Part>,
  send: (part: Part, inFlight: number) => Promise<Result>,
  clock: { now(): number },
): AsyncGenerator<Result, void> {
  const pending: Promise<Result>[] = []
  let limit = 1
  try {
    for await (const part of parts) {
      const sentAt = clock.now()
      const sent = send(part, pending.length + 1)
      const adjustLimit = (): void => {
        limit = clock.now() < sentAt + quickPartMs ? Math.min(limit + 1, partsInFlightMax) : 1
      }
      // A failure is thrown when its part's turn comes.
      sent.then(adjustLimit, () => {})
      pending.push(sent)
      while (pending.length >= limit) yield await (pending.shift() as Promise<Result>)
    }
    while (pending.length > 0) yield await (pending.shift() as Promise<Result>)
  } finally {
    await Promise.allSettled(pending)
  }
}
