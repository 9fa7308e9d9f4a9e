/** The limit of the store's size, and the alarm that is raised when a change does not fit. */
import { firstQuotaBytes } from './requests.ts'

/**
 * The alarm that the store is full is cleared when this fraction of the quota is free. Otherwise a
 * full store would accept a small change now and then.
 */
const alarmClearShare = 0.1

export class Quota {
  bytes: number = firstQuotaBytes
  /** The alarm. */
  isFull = false

  /**
   * Whether `size` more bytes fit into a store that has `used` bytes. Deletions always do. If a
   * change does not fit, the alarm is raised, and all such changes are refused until some space is
   * free.
   */
  admits(used: number, size: number): boolean {
    if (size === 0) return true
    const share = this.isFull ? 1 - alarmClearShare : 1
    this.isFull = used + size > share * this.bytes
    return !this.isFull
  }

  /** Clears the alarm as soon as there is space, since load balancers react to it. */
  clearAlarmIfFree(used: number): void {
    this.isFull &&= used > (1 - alarmClearShare) * this.bytes
  }
}
