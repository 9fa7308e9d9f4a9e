/** Encodes the store's requests and decodes its results, with the errors that callers get. */
import { KontikiError, type Outcome } from '../../base/errors.ts'
import {
  decodeStoreResult,
  defaultOperationsMax,
  encodeStoreRequest,
  type ListedResult,
  type PutRequest,
  problemOf,
  type StoreCommand,
  type StoreQuery,
  type StoreResult,
} from '../machine/index.ts'
import { StoreError } from './errors.ts'

/** The longest request: a value of 1.5 MiB with its key, as in etcd. */
export const requestBytesMax: number = 1.5 * 1024 * 1024

/** Encodes a request. Throws a {@link StoreError} if it is invalid. */
export function encoded(
  request: StoreCommand | StoreQuery,
  operationsMax: number = defaultOperationsMax,
): Uint8Array {
  const problem = problemOf(request, operationsMax)
  if (problem !== null) throw new StoreError(problem)
  return encodeStoreRequest(request)
}

/** Decodes a result. Throws a {@link StoreError} if the store has rejected the request. */
export function resultOf(
  response: Uint8Array,
  outcome: Outcome,
): Exclude<StoreResult, { readonly kind: 'error' }> {
  const result = decodeStoreResult(response)
  if (result === null) {
    const problem = 'the answer is not of the store: do the servers run another state machine?'
    throw new KontikiError('BAD_ANSWER', outcome, problem)
  }
  if (result.kind === 'error') throw new StoreError(result.code)
  return result
}

export function unexpected({ kind }: ListedResult): never {
  throw new KontikiError('BAD_ANSWER', 'unknown', `the store answered another question: '${kind}'`)
}

export function putOf(key: Uint8Array, value: Uint8Array, leaseId: bigint | null): PutRequest {
  return { kind: 'put', key, value, leaseId, withPrevious: false }
}
