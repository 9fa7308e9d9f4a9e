/**
 * The leader's record of one transaction's time with the write lock. The transaction needs the hold
 * flag in the log, behind all commands that it must see. A later leader honours its lock only then.
 */
import type { OwnLog } from 'kontiki/internal/consensus/state-machine/index.js'
import { holdCommand } from '../../engine/commands.ts'
import type { Runtime } from '../../engine/runtime.ts'
import { parkMsMax } from '../protocol/timing.ts'
import type { Holder } from './queue.ts'

export interface EarlyGrant {
  readonly index: number
  readonly earlyTerm: number
}

export class Tenure {
  readonly holder: Holder
  /** Whether another command may have changed what the holder has read, or its counters. */
  isDisturbed = false
  /** Whether the leader has proposed a hold flag for this tenure, which has no answer yet. */
  awaitsFlag = false
  /** Set while that flag is in the log, until the holder has been told of it. */
  earlyGrant: EarlyGrant | null = null
  readonly #runtime: Runtime
  readonly #longAt: number

  constructor(holder: Holder, runtime: Runtime) {
    this.holder = holder
    this.#runtime = runtime
    this.#longAt = runtime.now() + parkMsMax
  }

  /** Whether the tenure has lasted so long that no further command is parked for it. */
  get isLong(): boolean {
    return this.#runtime.now() >= this.#longAt
  }

  /** Calls `wake` whenever the holder can get another answer; the last time with a backlog. */
  appendFlag(log: OwnLog, mayBeEarly: boolean, wake: (backlogMs?: number) => void): void {
    this.awaitsFlag = true
    log.append(holdCommand, this.holder.instance, {
      appended: (index, earlyTerm) => {
        if (mayBeEarly) this.earlyGrant = { index, earlyTerm }
        wake()
      },
      answered: (backlogMs) => {
        this.awaitsFlag = false
        this.earlyGrant = null
        wake(backlogMs)
      },
    })
  }
}
