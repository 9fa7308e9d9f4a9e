/**
 * Errors of the transport: why it cannot start, and why a connection ended. Each has a one-line
 * message for the operator.
 */

import { KontikiError } from '../../base/errors.ts'
import { isError } from '../../base/realms.ts'
import type { RefusalCode } from '../../consensus/ports/index.ts'
import { formatAddress } from './addresses.ts'

/** The reason of a {@link TransportError}. */
export type TransportErrorCode =
  | 'INVALID_OPTION'
  | 'INVALID_CERTIFICATE'
  | 'NAME_NOT_RESOLVED'
  | 'ADDRESS_NOT_USABLE'
  | 'SAME_ADDRESS'
  | 'NO_COMMON_FAMILY'
  | 'BEHIND_LOOPBACK'
  | 'ADDRESS_IN_USE'
  | 'ADDRESS_NOT_AVAILABLE'
  | 'BIND_FAILED'

/** The transport cannot start: an option, a name or an address is not usable. */
export class TransportError extends KontikiError<TransportErrorCode> {
  static override readonly brand: string = 'kontiki.TransportError'
  override readonly name = 'TransportError'
  declare readonly code: TransportErrorCode

  constructor(code: TransportErrorCode, message: string) {
    super(code, 'notApplied', message)
  }
}

/**
 * The reason of a {@link ConnectionError}: a refusal by the other end, or a failure that this end
 * detected.
 */
export type ConnectionErrorCode =
  | RefusalCode
  | 'INVALID_ADDRESS'
  | 'CONNECT_FAILED'
  | 'CONNECT_TIMEOUT'
  | 'CONNECTION_LOST'
  | 'FIRST_FRAME_TIMEOUT'
  | 'FRAME_TIMEOUT'
  | 'SILENT'
  | 'STALLED'
  /** A handler in this process threw an exception. */
  | 'INTERNAL_ERROR'

/** A connection failed, or was refused. */
export class ConnectionError extends Error {
  /** The reason, for programs. */
  readonly code: ConnectionErrorCode
  override readonly name = 'ConnectionError'
  /** The code of the system's error, such as `ECONNREFUSED`; null if the system reported none. */
  readonly systemCode: string | null

  constructor(code: ConnectionErrorCode, message: string, systemCode: string | null = null) {
    super(message)
    this.code = code
    this.systemCode = systemCode
  }
}

/** Returns the code of a system error, such as `EADDRINUSE`, or its message if it has no code. */
export function systemCode(error: unknown): string {
  if (!isError(error)) return String(error)
  return 'code' in error && typeof error.code === 'string' ? error.code : error.message
}

/** Returns the error for the server `id`, which could not listen on `address` and `port`. */
export function bindError(error: Error, id: string, port: number, address: string): TransportError {
  switch (systemCode(error)) {
    case 'EADDRINUSE':
      return new TransportError(
        'ADDRESS_IN_USE',
        `${id}: port ${port} of ${address} is in use; is this server running already?`,
      )
    case 'EADDRNOTAVAIL':
      return new TransportError(
        'ADDRESS_NOT_AVAILABLE',
        `${id}: this machine does not have the address ${address}; listen on one that it has, or ` +
          'on 0.0.0.0 for all',
      )
    default:
      return new TransportError(
        'BIND_FAILED',
        `${id}: cannot bind ${formatAddress(address, port)} (${systemCode(error)})`,
      )
  }
}
