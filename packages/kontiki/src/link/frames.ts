/**
 * The frames between a worker and the holder, which is the process that runs the member. Two
 * releases meet during a reload, so only optional fields may be added.
 */
import { utf8Decode, utf8Encode } from '../base/bytes.ts'
import type { ServerStatus } from '../replica/index.ts'

/** The first frame of a connection. Each answer begins with a frame of JSON too. */
export type WorkerRequest =
  | AttachRequest
  /** Answered when the server is ready. */
  | { readonly kind: 'ready' }
  /** Client messages follow: for the server at an address, or for the holder's own server. */
  | { readonly kind: 'channel'; readonly address: string | null }

/** Answered with a {@link WorkerReport}, at once and then regularly. */
export interface AttachRequest {
  readonly kind: 'attach'
  /** Milliseconds since 1970, or 0 for a process that will not take over. */
  readonly startedAt: number
}

export interface WorkerReport {
  readonly identity: SharedIdentity
  /** The number of attached processes that have started later. */
  readonly rank: number
  readonly address: string
  readonly status: ServerStatus
}

/** What makes two calls the same server. Limits and timeouts may differ during a reload. */
export interface SharedIdentity {
  /** The JSON of each setting, as the program has spelled it. */
  readonly settings: Readonly<Record<string, string>>
  /** Hashes. Two calls must have one in common, so that a reload can change the secret. */
  readonly secrets: readonly string[]
  /** Names the process. Its id is not enough, because containers can have equal ids. */
  readonly process: string
}

export function encodeFrame(value: WorkerRequest | WorkerReport | true): Uint8Array {
  return utf8Encode(JSON.stringify(value))
}

export function parseFrame<Value>(frame: Uint8Array): Value {
  return JSON.parse(utf8Decode(frame) ?? '')
}
