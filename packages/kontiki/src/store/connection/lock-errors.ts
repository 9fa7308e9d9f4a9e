/** The errors of `store.lock`. */

import { quoted } from '../../api/settings/index.ts'
import { KontikiError } from '../../base/errors.ts'

/** Another client had the lock for longer than `wait` allows. The action did not run. */
export class LockBusyError extends KontikiError<'LOCK_BUSY'> {
  static override readonly brand: string = 'kontiki.LockBusyError'
  override readonly name = 'LockBusyError'
  declare readonly code: 'LOCK_BUSY'
  /** The name of the lock. For a list of names, it is one that another client holds. */
  readonly lock: string

  constructor(lock: string) {
    super('LOCK_BUSY', 'notApplied', `another client holds the lock ${quoted(lock)}`)
    this.lock = lock
  }
}

/**
 * The action has run to its end, but its lock was lost before that. Another client may have held
 * the lock at the same time. A pause or an outage has lasted longer than `ttl`, or an operator has
 * released the lock.
 */
export class LockLostError extends KontikiError<'LOCK_LOST'> {
  static override readonly brand: string = 'kontiki.LockLostError'
  override readonly name = 'LockLostError'
  declare readonly code: 'LOCK_LOST'
  /** The names that were passed to `lock`. */
  readonly locks: readonly string[]
  /** What the action has returned. */
  readonly result: unknown

  constructor(locks: readonly string[], result: unknown) {
    super(
      'LOCK_LOST',
      'applied',
      `the lock ${locks.map(quoted).join(', ')} was lost before its action ended, so another ` +
        'client may have held it too: check the effects, and raise ttl if the process was paused',
    )
    this.locks = locks
    this.result = result
  }
}
