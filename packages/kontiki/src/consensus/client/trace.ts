/** The events of a client, for debugging and for tests. */

import type { KontikiErrorCode } from '../../base/errors.ts'
import type { Milliseconds } from '../raft/index.ts'
import type { ClientMethod, Status } from '../wire/index.ts'

/**
 * A step of a client, passed to its `trace` function. `operation` is the number of the operation
 * within the client, `server` the address of the server.
 */
export type ClientEvent =
  | { readonly kind: 'connecting'; readonly server: string }
  | { readonly kind: 'connected'; readonly server: string }
  /**
   * The connection failed, has ended, or was closed because the server did not respond. The reason
   * contains the address.
   */
  | { readonly kind: 'lost'; readonly server: string; readonly reason: string }
  | {
      readonly kind: 'sent'
      readonly operation: number
      readonly what: ClientMethod
      readonly attempt: number
      readonly server: string
    }
  | {
      readonly kind: 'refused'
      readonly operation: number
      readonly server: string
      readonly status: Status
      /** The leader's name, if the server sent one. */
      readonly hint: string | null
    }
  /** A response that is no longer needed. */
  | { readonly kind: 'late'; readonly server: string }
  /** The client has switched to this server: a leader hint named it, or it was the next in turn. */
  | {
      readonly kind: 'target'
      readonly server: string
      readonly reason: 'hint' | 'turn'
    }
  /** All servers have been asked without success. The next round begins after this time. */
  | { readonly kind: 'pause'; readonly ms: Milliseconds }
  | { readonly kind: 'session'; readonly clientId: number }
  | { readonly kind: 'sessionOver'; readonly clientId: number }
  | {
      readonly kind: 'settled'
      readonly operation: number
      readonly what: ClientMethod
      readonly attempts: number
      readonly error: KontikiErrorCode | null
    }

/** Receives the events of a client. */
export type Trace = (event: ClientEvent) => void

/**
 * Describes a client event in one line.
 *
 * @example
 * ```ts
 * const client = openClient({
 *   servers,
 *   trace: (event) => console.log(describeClientEvent(event)),
 * })
 * ```
 */
export function describeClientEvent(event: ClientEvent): string {
  switch (event.kind) {
    case 'connecting':
    case 'connected':
      return `${event.server}: ${event.kind}`
    case 'lost':
      return event.reason
    case 'sent':
      return `${event.server}: ${event.what} ${event.operation} sent, attempt ${event.attempt}`
    case 'refused':
      return `${event.server}: ${event.operation} refused: ${event.status}${hintText(event.hint)}`
    case 'late':
      return `${event.server}: a late answer`
    case 'target':
      return `${event.server}: asked next, ${event.reason === 'hint' ? 'from a hint' : 'in turn'}`
    case 'pause':
      return `every server was asked; again in ${Math.ceil(event.ms)} ms`
    case 'session':
      return `session ${event.clientId} opened`
    case 'sessionOver':
      return `session ${event.clientId} is over`
    case 'settled':
      return `${event.what} ${event.operation}: ${event.error ?? 'done'} (${event.attempts} sent)`
  }
}

function hintText(hint: string | null): string {
  return hint === null ? '' : `, the leader is ${hint}`
}
