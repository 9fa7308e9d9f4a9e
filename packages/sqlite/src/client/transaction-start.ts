/** Begins a transaction with or without the write lock, also while the cluster activates them. */
import { checkSwitch } from 'kontiki/internal/base/options.js'
import type { Deadline } from 'kontiki/internal/library'
import { SqlError } from '../engine/errors.ts'
import type { WriteLockClient } from '../write-lock/client/client.ts'
import type { TransactionLock, WriteLockSettings } from '../write-lock/client/transaction-lock.ts'
import { isUnknownToServer } from './route.ts'
import type { TransactionCallbackSettings, TransactionSettings } from './transaction-settings.ts'

/** Attempts of `begin` while transactions are not activated. A long wait could block a deploy. */
const activationAttempts = 12
const activationPauseMs = 250

/** Returns the setting `optimistic`, and the settings that `begin` knows. */
export function splitOptimistic(
  given: TransactionCallbackSettings | undefined,
): readonly [boolean, TransactionSettings | undefined] {
  if (given?.optimistic === undefined) return [false, given]
  const { optimistic, ...others } = given
  checkSwitch('optimistic', optimistic)
  return [optimistic, others]
}

export async function beginWithoutLockIfUseful(
  lockClient: WriteLockClient,
  deadline: Deadline,
  settings: WriteLockSettings,
): Promise<TransactionLock> {
  const begun = await lockClient.beginOptimistic(deadline, settings)
  return begun ?? (await takeLockWhenActive(lockClient, deadline, settings))
}

export async function takeLockWhenActive(
  lockClient: WriteLockClient,
  deadline: Deadline,
  settings: WriteLockSettings,
): Promise<TransactionLock> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await lockClient.take(deadline, settings)
    } catch (error) {
      if (!isUnknownToServer(error)) throw error
    }
    if (attempt === activationAttempts || deadline.leftMs <= 2 * activationPauseMs) {
      const remedy = 'all members must run a release of Kontiki that has them'
      throw new SqlError('NOT_ACTIVE', `interactive transactions are not active yet: ${remedy}`)
    }
    await deadline.pause(activationPauseMs)
  }
}
