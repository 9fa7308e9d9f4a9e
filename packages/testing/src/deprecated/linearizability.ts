/**
 * The entry `kontiki/linearizability`: the checker, and the names that it had in version 0.1.
 *
 * @module kontiki/linearizability
 */
import type { RecordedOperation } from '../linearizability/index.ts'

export * from '../linearizability/index.ts'
export * from './versioned-kv-codec.ts'
export * from './versioned-kv-model.ts'

/** @deprecated Use `RecordedOperation`. */
export type Operation<Input, Output> = RecordedOperation<Input, Output>
