/** Decompresses requests. */
import { gunzipSync } from 'node:zlib'
import { GrpcError, Status } from './status.ts'
import { inTurns } from './turns.ts'

/**
 * Resolves with the decompressed request, or rejects with the status for the client. A few small
 * requests can take long, so they wait for their turn. The thread pool stays free for the disk.
 */
export function decompressed(
  request: Uint8Array,
  bytesMax: number,
  call: { readonly isOpen: boolean },
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    inTurns(() => {
      try {
        if (call.isOpen) resolve(gunzipSync(request, { maxOutputLength: bytesMax }))
        else reject(new GrpcError(Status.CANCELLED, 'the call has ended'))
      } catch (error) {
        reject(statusOf(error as NodeJS.ErrnoException, bytesMax))
      }
      return false
    })
  })
}

function statusOf({ code, message }: NodeJS.ErrnoException, bytesMax: number): GrpcError {
  if (code !== 'ERR_BUFFER_TOO_LARGE') {
    return new GrpcError(Status.INTERNAL, `grpc: failed to decompress the message: ${message}`)
  }
  const problem = `grpc: received message after decompression larger than max ${bytesMax}`
  return new GrpcError(Status.RESOURCE_EXHAUSTED, problem)
}
