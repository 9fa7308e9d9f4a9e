/** Keeps the port of `kontiki sql --listen --user` from allowing more than its user may do. */
import type { KontikiError } from 'kontiki'
import type { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import { reasonFor } from '../cli/errors.ts'
import type { Handler } from '../service/libsql-http.ts'

class Unrestricted extends Error {}

/** The error for a port whose clients would have all rights. */
export function unrestricted(reason: string): Error {
  return new Unrestricted(`--user cannot restrict this port: ${reason}`)
}

/** Throws if access control is off, or if the store does not answer. */
export async function requireAccessControl(store: StoreClient): Promise<void> {
  // Only root may list the users, so a denial shows that access control is on.
  const result = await store
    .ask({ kind: 'users' })
    .catch((error) => (error.code === 'permissionDenied' ? null : Promise.reject(error)))
  if (result?.kind === 'users' && !result.access.isEnabled) {
    throw unrestricted('access control is off; run kontiki access enable')
  }
}

/** Asks before each request, because access control can be turned off at any time. */
export function whileRestricted(handler: Handler, store: StoreClient): Handler {
  return async (request) => {
    try {
      await requireAccessControl(store)
    } catch (error) {
      if (error instanceof Unrestricted) return refusal(403, 'UNAUTHORIZED', error.message)
      const message = `the request was not applied: cannot check its rights: ${reasonFor(error)}`
      return refusal(503, (error as KontikiError).code, message)
    }
    return await handler(request)
  }
}

function refusal(status: number, code: string, message: string): Response {
  return Response.json({ message, code, error: `${code}: ${message}` }, { status })
}
