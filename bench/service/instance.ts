/** What an instance of the service answers to the benchmark, whatever its system. */
import { answerParent } from '../load/group.mjs'
import type { Request } from './requests.ts'
import { type Backend, backgroundOf, fill, serve } from './shop.ts'

/** A failure of a request, a worker, the lock or the task. */
export interface Failure {
  /** The wall-clock time. */
  readonly atMs: number
  readonly text: string
}

export function runInstance(
  open: () => Promise<Backend>,
  moreAnswers: Readonly<Record<string, () => unknown>> = {},
): void {
  let backend: Backend
  let taskStartMs = 0
  const failures: Failure[] = []
  const onError = (error: unknown): void => {
    failures.push({ atMs: Date.now(), text: `background: ${error}` })
  }
  answerParent({
    async start() {
      backend = await open()
      const background = backgroundOf(backend, onError)
      const runTask = (): Promise<void> => {
        taskStartMs = Date.now()
        return background.runTask()
      }
      await backend.startBackground({ ...background, runTask })
    },
    fill: () => fill(backend),
    serve: ({ request }: { request: Request }) => serve(backend, request),
    countUnfinishedJobs: () => backend.countUnfinishedJobs(),
    lastTaskStartMs: () => taskStartMs,
    takeFailures: () => failures.splice(0),
    ...moreAnswers,
  })
}
