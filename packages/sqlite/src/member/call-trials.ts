/** Runs procedure trials on the event loop. Unbounded statements are first tried in a helper. */
import type { CallRequest, Ticket } from '../engine/requests.ts'
import { timerSlackMs } from '../engine/runtime.ts'
import type { TrialEnd } from '../engine/trial.ts'
import { encode } from '../engine/values.ts'
import {
  beganTooLate,
  defaultTrialTimeoutMs,
  type TrialHost,
  type Trials,
  tooMuchWork,
} from './trials.ts'

/** The most unbounded statements to try. It is low, because each one restarts the procedure. */
const unboundedStatementsMax = 10

/** Too much work, and two runs that differ. Any other failure is reported by the entry. */
const refusals = ['TOO_MUCH_WORK', 'PROCEDURE_FAILED']

export class CallTrials {
  readonly #host: TrialHost
  readonly #trials: Trials
  /** The running trials by ticket, so that a repeated request joins its trial. */
  readonly #runningTrials = new Map<Ticket, Promise<TrialEnd>>()

  constructor(host: TrialHost, trials: Trials) {
    this.#host = host
    this.#trials = trials
  }

  async run(request: CallRequest): Promise<TrialEnd> {
    const running = this.#runningTrials.get(request.ticket) ?? this.#run(request)
    this.#runningTrials.set(request.ticket, running)
    const end = await running
      .catch(() => null)
      .finally(() => this.#runningTrials.delete(request.ticket))
    if (end === beganTooLate) return end
    return end === null || (end[0] === 'fatal' && !refusals.includes(end[1])) ? ['passed'] : end
  }

  async #run(request: CallRequest): Promise<TrialEnd> {
    const { runtime, trialTimeoutMs = defaultTrialTimeoutMs } = this.#host
    const limitMs = Math.min(request.timeoutMs, trialTimeoutMs)
    const endsAt = runtime.now() + request.timeoutMs
    const leftMs = (): number => Math.max(1, Math.ceil(endsAt - runtime.now()))
    const passed: string[] = []
    // Stop after a third of the timeout: a slow statement must still run again on the event loop.
    while (passed.length < unboundedStatementsMax && leftMs() > request.timeoutMs * (2 / 3)) {
      const timeoutMs = Math.min(limitMs, leftMs())
      const end = await this.#trials.run({ ...request, place: 'server', timeoutMs, passed })
      if (end[0] === 'late') {
        return tooMuchWork(limitMs < trialTimeoutMs ? 'timeoutMs' : 'trialTimeoutMs', limitMs)
      }
      if (end[0] !== 'unbounded') return end
      const [, steps] = end
      const isLate = leftMs() < request.timeoutMs / 2
      const tried = await this.#trials.run({
        kind: 'write',
        ticket: request.ticket,
        place: request.place === 'copy' ? 'copy' : 'helper',
        timeoutMs: leftMs(),
        command: encode(['batch', ...steps]),
      })
      if (isLate && tried[0] === 'fatal' && leftMs() <= timerSlackMs) return beganTooLate
      if (tried[0] !== 'passed') return tried
      passed.push(steps.at(-1)?.[0] ?? '')
    }
    return ['passed']
  }
}
