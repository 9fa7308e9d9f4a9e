/** A request whose result many callers await. */
import { onAbort } from '../../api/calls/index.ts'

export type Signals = readonly (AbortSignal | undefined)[]

/** Throws the reason of the first signal that has aborted. */
export function throwIfAborted(signals: Signals): void {
  for (const signal of signals) signal?.throwIfAborted()
}

interface Caller<Result> {
  readonly resolve: (result: Result) => void
  readonly reject: (error: unknown) => void
  /** The functions that stop listening to the caller's signals. */
  cancellations: readonly (() => void)[]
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
  join(signals: Signals): Promise<Result> {
    return new Promise((resolve, reject) => {
      const caller: Caller<Result> = { resolve, reject, cancellations: [] }
      const leave = (): void => this.#leave(caller, signals.find((one) => one?.aborted)?.reason)
      caller.cancellations = signals.map((signal) => onAbort(signal, leave))
      this.#callers.add(caller)
    })
  }

  #leave(caller: Caller<Result>, reason: unknown): void {
    stopListening(caller)
    caller.reject(reason)
    this.#callers.delete(caller)
    if (this.#callers.size > 0) return
    this.#end()
    this.#abandoned.abort(allCallersHaveLeft)
  }

  /** Returns the callers that still wait, which can no longer leave. */
  #end(): Iterable<Caller<Result>> {
    if (!this.#hasEnded) {
      this.#hasEnded = true
      this.#onEnd()
    }
    for (const caller of this.#callers) stopListening(caller)
    return this.#callers
  }
}

function stopListening({ cancellations }: Pick<Caller<never>, 'cancellations'>): void {
  for (const cancel of cancellations) cancel()
}
