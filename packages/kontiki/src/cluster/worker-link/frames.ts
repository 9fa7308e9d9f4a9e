/**
 * The frames between a worker and the holder, which is the process that runs the member. Two
 * releases meet during a reload, so only optional fields may be added.
 */
import { utf8Decode, utf8Encode } from '../../base/bytes.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { FeatureStatus, Features } from '../../consensus/state-machine/index.ts'

/** The first frame of a worker's connection. The response also begins with a JSON frame. */
export type WorkerRequest =
  | AttachRequest
  /** The response is sent once the server is ready. */
  | { readonly kind: 'ready'; readonly missingVoterMs?: number | undefined }
  /** Requests a state machine's snapshot. `machine` is its name, or '' for the main one. */
  | { readonly kind: 'state'; readonly machine: string }
  /** Opens a channel for client messages to the server at `address`; null for the holder's own. */
  | { readonly kind: 'channel'; readonly address: string | null }

/** Attaches a worker. The holder responds with a {@link WorkerReport}, at once and regularly. */
export interface AttachRequest {
  readonly kind: 'attach'
  /** The worker's start time, in milliseconds since 1970; 0 if it will not take over. */
  readonly startedAt: number
  /** The features of the worker's program. */
  readonly features?: FeatureStatus | null
  /** After a takeover: the common features of the former holder's workers, which will reattach. */
  readonly expected?: Features | null
}

/** A later frame after `attach`: the worker is closing. */
export interface LeaveRequest {
  readonly kind: 'leave'
}

/** The holder's regular status report to a worker. */
export interface WorkerReport {
  readonly identity: SharedIdentity
  /** The number of attached processes that take over before this one. */
  readonly rank: number
  readonly address: string
  readonly status: ServerStatus
  /** Whether the holder counts on this worker to take over the member. */
  readonly isSuccessor: boolean
  /** Whether the holder answers the request `state`. */
  readonly sendsStates: boolean
  /** The number of workers that are able to take over the member. */
  readonly successors: number
  /** The features that all possible successors have; null if no worker limits the features. */
  readonly workerFeatures: Features | null
}

/** The settings that all users of one server share. Limits and timeouts may differ. */
export interface SharedIdentity {
  /** The value of each setting as JSON, exactly as the program passed it. */
  readonly settings: Readonly<Record<string, string>>
  /** Hashes of the secrets. Workers need only one in common, so a reload can rotate a secret. */
  readonly secrets: readonly string[]
  /** Identifies the process. A process id is not enough, because containers can have equal ids. */
  readonly process: string
}

export function encodeFrame(value: WorkerRequest | LeaveRequest | WorkerReport | true): Uint8Array {
  return utf8Encode(JSON.stringify(value))
}

export function parseFrame<Value>(frame: Uint8Array): Value {
  return JSON.parse(utf8Decode(frame) ?? '')
}
