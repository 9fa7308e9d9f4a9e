/**
 * Remembers, also across restarts, that a sync of the on-disk state machines has failed. The system
 * may have dropped the unsynced pages, and a later sync reports success nevertheless.
 */
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { syncPath } from '../../cluster/disk/index.ts'
import type { FailedSyncRecord } from '../../cluster/member/index.ts'

export class FailedSyncFile implements FailedSyncRecord {
  /** The marker lies beside the files that it concerns, so a repair quarantines it with them. */
  readonly path: string
  isSet: boolean

  constructor(path: string) {
    this.path = path
    this.isSet = existsSync(path)
  }

  set(): void {
    this.isSet = true
    try {
      writeFileSync(this.path, '', { flush: true })
      syncPath(dirname(this.path)).catch(() => {})
    } catch {
      // The failing disk may refuse the marker too. The flag still covers this process.
    }
  }

  clear(): void {
    this.isSet = false
    try {
      rmSync(this.path, { force: true })
    } catch {
      // The marker then only causes another warning or repair at the next start.
    }
  }
}
