/** Marks the requests that a member makes itself with the member's identity. */

import type { ByteClient, WatchDone } from '../../api/calls/index.ts'
import { bytesEqual } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import type { Cancel } from '../../consensus/client/index.ts'
import type { WatchFlags } from '../../consensus/wire/index.ts'
import {
  type AccessControl,
  clusterMember,
  encodeStoreResult,
  hasPrincipal,
  PrincipalPrefix,
} from '../machine/index.ts'

const memberPrefix = new PrincipalPrefix(clusterMember)

/** The store's result for a request without a sender, while access control is on. */
export const noSenderError: Uint8Array = encodeStoreResult({ kind: 'error', code: 'userEmpty' })

/**
 * Wraps a client so that its requests name the member as their sender while access control is on. A
 * server that is behind learns of access control from a refusal, and repeats the request.
 */
export function asMember(server: ByteClient, access: Pick<AccessControl, 'isEnabled'>): ByteClient {
  type Send = (request: Uint8Array) => Promise<Uint8Array>
  const named = (request: Uint8Array, send: Send): Promise<Uint8Array> => {
    return send(memberPrefix.before(request)).then((result) => {
      if (!hasPrincipal(result) || memberPrefix.begins(result)) return result
      throw new KontikiError('SESSION_EXPIRED', 'unknown', 'a user has used the session')
    })
  }
  const sent = (request: Uint8Array, send: Send): Promise<Uint8Array> => {
    if (access.isEnabled) return named(request, send)
    return send(request).then((result) => {
      return bytesEqual(result, noSenderError) ? named(request, send) : result
    })
  }
  return {
    propose: (command, settings) => sent(command, (bytes) => server.propose(bytes, settings)),
    query: (query, settings) => sent(query, (bytes) => server.query(bytes, settings)),
  }
}

/** Sends a watch request, and repeats it with the member's identity if it is refused without. */
export function watchAsMember(
  client: { watch(query: Uint8Array, flags: WatchFlags, done: WatchDone): Cancel },
  query: Uint8Array,
  flags: WatchFlags,
  done: WatchDone,
): Cancel {
  let attempt = client.watch(query, flags, (result) => {
    if (result.error !== null || !bytesEqual(result.changes, noSenderError)) done(result)
    else attempt = client.watch(memberPrefix.before(query), flags, done)
  })
  return { cancel: () => attempt.cancel() }
}
