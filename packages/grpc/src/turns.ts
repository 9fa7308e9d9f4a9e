/**
 * Shares the event loop between connections with long work. A client that reads as fast as the
 * server writes would otherwise keep the loop until its answer is complete.
 */

/** Does a little work, such as sending a frame. Returns whether it has more. Does not throw. */
export type Step = () => boolean

/** The time budget per turn of the event loop, shared by all connections of the process. */
const turnBudgetMs = 3

const steps = new Set<Step>()
let turnLeftMs = turnBudgetMs
let isRunning = false
let isScheduled = false

/** Repeats a step while it has work: now within this turn's time budget, then in later turns. */
export function timeSlice(step: Step): void {
  steps.add(step)
  if (!isRunning) runSteps()
}

function runSteps(): void {
  isRunning = true
  const end = performance.now() + turnLeftMs
  for (const step of steps) {
    if (turnLeftMs <= 0) break
    steps.delete(step)
    if (step()) steps.add(step)
    turnLeftMs = end - performance.now()
  }
  isRunning = false
  if (!isScheduled) setImmediate(nextTurn)
  isScheduled = true
}

function nextTurn(): void {
  isScheduled = false
  turnLeftMs = turnBudgetMs
  if (steps.size > 0) runSteps()
}
