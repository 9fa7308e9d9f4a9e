/** Scheduled tasks: one instance runs each slot of an interval or a cron expression. */
export { type EverySettings, MissedRunsError, PeriodicTask } from './every.ts'
export { scheduleOf } from './schedule.ts'
export { earliestSlotAfter } from './schedule-change.ts'
export type { Slot } from './task-runner.ts'
export {
  decodeTaskStatus,
  lostRun,
  type TaskRun,
  type TaskStatus,
  taskKeys,
} from './task-status.ts'
