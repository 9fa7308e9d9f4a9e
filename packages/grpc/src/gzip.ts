/** Decompresses requests. */
import { gunzipSync } from 'node:zlib'
import { GrpcError, Status } from './status.ts'
import { timeSlice } from './turns.ts'

/**
 * Resolves with the decompressed request, or rejects with a `GrpcError`. Even a small request can
 * take long, so the work is spread over event loop turns. It leaves the thread pool to disk I/O.
 */
export function decompressed(
  request: Uint8Array,
  bytesMax: number,
  call: { readonly isOpen: boolean },
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    timeSlice(() => {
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
