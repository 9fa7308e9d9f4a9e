/** The settings of a transaction, their checks and their defaults. */
import type { OperationSettings } from 'kontiki'
import { OptionError } from 'kontiki/internal/base/options.js'
import { checkTime } from 'kontiki/internal/consensus/client/index.js'
import { nameLengthMax } from '../engine/requests.ts'
import type { WriteLockSettings } from '../write-lock/client/transaction-lock.ts'

/** The settings of `Database.begin`, which `Database.transaction` has too. */
export interface TransactionSettings extends OperationSettings {
  /**
   * How long the transaction keeps the write lock while none of its statements runs. It can still
   * commit after that, unless another write has changed one of its results. Later statements take
   * the lock again, until the next pause. Default: 2000, or 600,000 with `exclusive`.
   */
  readonly holdMs?: number | undefined
  /**
   * Makes other writes wait until the transaction ends, as they do for a migration. A write that
   * times out meanwhile fails with `TIMEOUT`, and is not applied. A string names the transaction in
   * that error. Default: false, so other writes wait for at most half of their timeout.
   */
  readonly exclusive?: boolean | string | undefined
}

/** The settings of `Database.transaction`. */
export interface TransactionCallbackSettings extends TransactionSettings {
  /**
   * Runs the callback without the write lock at first, so that transactions on different rows do
   * not wait for each other. After a conflict, the callback runs again with the lock. The
   * transaction stays strictly serializable. Default: false.
   */
  readonly optimistic?: boolean | undefined
}

export const transactionOptions = ['timeoutMs', 'signal', 'holdMs', 'exclusive'] as const

const defaultHoldMs = 2000
const exclusiveHoldMs = 600_000

/**
 * Checks the settings that concern the write lock of a transaction, and fills in their defaults.
 */
export function lockSettingsOf(settings: TransactionSettings): WriteLockSettings {
  const { exclusive = false, holdMs = exclusive ? exclusiveHoldMs : defaultHoldMs } = settings
  if (holdMs !== Infinity) checkTime('holdMs', holdMs)
  if (typeof exclusive === 'boolean')
    return { claim: exclusive ? 'an exclusive transaction' : '', holdMs }
  if (typeof exclusive !== 'string' || exclusive === '' || exclusive.length > nameLengthMax) {
    throw new OptionError(
      'exclusive',
      `must be a boolean, or a name of 1 to ${nameLengthMax} characters`,
    )
  }
  return { claim: exclusive, holdMs }
}
