/** The status of a call: its codes, the error that handlers throw, and its text in a header. */

/** The status codes of gRPC. */
export const Status = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const

export type Status = (typeof Status)[keyof typeof Status]

/** The error of a call. A handler throws it to choose the status that the client receives. */
export class GrpcError extends Error {
  readonly code: Status

  constructor(code: Status, message: string) {
    super(message)
    this.name = 'GrpcError'
    this.code = code
  }
}

/** The longest `grpc-message`. Clients limit header sizes, and a character can take nine bytes. */
const messageCharactersMax = 1000

/** Encodes a text for the header `grpc-message`: printable ASCII, and the rest as `%XX`. */
export function percentEncode(text: string): string {
  const shown = text.slice(0, messageCharactersMax)
  if (/^[ -$&-~]*$/.test(shown)) return shown
  let encoded = ''
  for (const byte of Buffer.from(shown)) {
    const isPlain = byte >= 0x20 && byte <= 0x7e && byte !== 0x25
    encoded += isPlain
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`
  }
  return encoded
}
