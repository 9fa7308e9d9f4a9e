/** Runs long work in steps, and lets the event loop run between them. */

import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import type { Steps } from 'kontiki/internal/base/steps.js'

export async function runPaced<Result>(clock: CallClock, steps: Steps<Result>): Promise<Result> {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
    await clock.pace?.()
  }
}
