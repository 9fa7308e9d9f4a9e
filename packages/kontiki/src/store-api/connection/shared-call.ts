/** A request whose result many callers await. */
import { onAbort } from '../../library/index.ts'

export type Signals = readonly (AbortSignal | undefined)[]

/** Throws the reason of the first signal that has aborted. */
export function throwIfAborted(signals: Signals): void {
  for (const signal of signals) signal?.throwIfAborted()
}

interface Caller<Result> {
  resolve(result: Result): void
  reject(error: unknown): void
}

/** One reason for all calls, because a new error would cost a stack trace each time. */
const allCallersHaveLeft = new Error('no caller waits for the result')

/** Each caller can leave by itself. The request is aborted when the last one has left. */
export class SharedCall<Result> {
  readonly #callers = new Set<Caller<Result>>()
  readonly #abandoned = new AbortController()
  readonly #onEnd: () => void
  #hasEnded = false

  /** `onEnd` is called as soon as no further caller may join. One must join at once. */
  constructor(send: (signal: AbortSignal) => Promise<Result>, onEnd: () => void) {
    this.#onEnd = onEnd
    send(this.#abandoned.signal).then(
      (result) => {
        for (const caller of this.#end()) caller.resolve(result)
      },
      (error) => {
        for (const caller of this.#end()) caller.reject(error)
      },
    )
  }

  get callerCount(): number {
    return this.#callers.size
  }

  /** Waits for the result, or rejects with the reason of a signal. None may have aborted yet. */
  async join(signals: Signals): Promise<Result> {
    let cancellations: (() => void)[] = []
    try {
      return await new Promise<Result>((resolve, reject) => {
        const caller = { resolve, reject }
        this.#callers.add(caller)
        cancellations = signals.map((signal) => {
          return onAbort(signal, () => this.#leave(caller, signal?.reason))
        })
      })
    } finally {
      for (const cancel of cancellations) cancel()
    }
  }

  #leave(caller: Caller<Result>, reason: unknown): void {
    caller.reject(reason)
    this.#callers.delete(caller)
    if (this.#callers.size > 0 || this.#hasEnded) return
    this.#end()
    this.#abandoned.abort(allCallersHaveLeft)
  }

  /** Returns the callers that still wait. */
  #end(): Iterable<Caller<Result>> {
    if (!this.#hasEnded) {
      this.#hasEnded = true
      this.#onEnd()
    }
    return this.#callers
  }
}
