/** Time and randomness, from the globals that all JavaScript runtimes have. */
import { Random } from '../../base/random.ts'
import type { Clock } from '../../consensus/ports/index.ts'
import type { Replica } from '../../consensus/replica/index.ts'
import type { CallClock } from '../calls/index.ts'

/** What a member needs from its runtime. A simulation passes its own. */
export interface Runtime extends CallClock {
  /** Calls `callback` in a later turn of the event loop, in the order of the calls. */
  soon(callback: () => void): void
  readonly random: Random
  /** Lets a simulation observe the Raft server. */
  readonly createReplica?: (...parts: ConstructorParameters<typeof Replica>) => Replica
}

// Capture the real timers now: a member would hang with fake timers that a test installs later.
const { setTimeout: startTimer, clearTimeout: stopTimer, performance: monotonic } = globalThis
const nativeSetImmediate: ((callback: () => void) => unknown) | undefined = globalThis.setImmediate

/** The longest delay of `setTimeout`. Runtimes fire a timer with a longer delay at once. */
const timerMsMax = 2 ** 31 - 1

export function realRuntime(): Runtime {
  const { timeOrigin } = monotonic
  return {
    now: () => timeOrigin + monotonic.now(),
    after: (ms, action) => {
      const timer = startTimer(action, Math.min(Math.ceil(ms), timerMsMax))
      return () => stopTimer(timer)
    },
    soon: (callback) => void (nativeSetImmediate ?? deferByMessageChannel)(callback),
    random: new Random(crypto.getRandomValues(new Uint32Array(4)).join()),
  }
}

/** Returns a random number that identifies a new storage. */
export function newIncarnation({ random }: Runtime): number {
  return random.uint32() * 2 ** 16 + random.integer(1, 2 ** 16)
}

const queuedCallbacks: (() => void)[] = []
let channel: InstanceType<typeof MessageChannel> | null = null

/** Defers a callback with a MessageChannel, because browsers throttle timers in hidden tabs. */
function deferByMessageChannel(callback: () => void): void {
  if (channel === null) {
    channel = new MessageChannel()
    Object.assign(channel.port1, { onmessage: () => queuedCallbacks.shift()?.() })
  }
  queuedCallbacks.push(callback)
  channel.port2.postMessage(null)
}

/** Implements the port `Clock`, which has a single alarm, with the runtime's timers. */
export class AlarmClock implements Clock {
  readonly #runtime: Runtime
  #alarm: { readonly deadline: number; readonly wake: () => void } | null = null
  #timer: { readonly at: number; readonly cancel: () => void } | null = null

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  now(): number {
    return this.#runtime.now()
  }

  soon(callback: () => void): void {
    this.#runtime.soon(callback)
  }

  wakeAt(deadline: number, wake: () => void): void {
    this.#alarm = { deadline, wake }
    const leftMs = deadline - this.now()
    // An overdue alarm does not wait for its timer, which a browser may delay further.
    if (leftMs <= 0) this.soon(() => this.#fireAlarm())
    // Reset the timer only for an earlier deadline. Most messages just postpone the alarm.
    else if (deadline < (this.#timer?.at ?? Infinity)) {
      this.#timer?.cancel()
      const cancel = this.#runtime.after(leftMs, () => {
        this.#timer = null
        // Wait two turns, so that messages that arrived during a pause are handled first.
        this.soon(() => this.soon(() => this.#fireAlarm()))
      })
      this.#timer = { at: deadline, cancel }
    }
  }

  cancel(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#alarm = null
  }

  #fireAlarm(): void {
    if (this.#alarm === null) return
    const { deadline, wake } = this.#alarm
    if (deadline > this.now()) this.wakeAt(deadline, wake)
    else {
      this.#alarm = null
      wake()
    }
  }
}
