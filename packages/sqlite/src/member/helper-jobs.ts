/** Runs the jobs of one helper on one connection, and converts their errors to replies. */
import type { Engine } from '../engine/engine.ts'
import { codeOf, SqlError } from '../sql/errors.ts'
import { Jobs, requireFile } from './jobs.ts'
import { TrialJobs } from './trial-jobs.ts'

export type Reply =
  | { readonly value: unknown }
  | { readonly code: string | undefined; readonly message: string; readonly isShared: boolean }

export class HelperJobs {
  readonly #path: string
  readonly #openEngine: () => Engine
  #jobRunners: [Jobs, TrialJobs] | undefined

  /** The first job calls `open`, so that a failure becomes the reply to that job. */
  constructor(path: string, open: () => Engine) {
    this.#path = path
    this.#openEngine = open
  }

  run([name, ...args]: readonly unknown[]): Reply {
    try {
      requireFile(this.#path)
      if (this.#jobRunners === undefined) {
        const engine = this.#openEngine()
        this.#jobRunners = [new Jobs(engine), new TrialJobs(engine)]
      }
      const owner = this.#jobRunners[String(name) in this.#jobRunners[0] ? 0 : 1]
      return { value: Reflect.apply(Reflect.get(owner, String(name)), owner, args) }
    } catch (error) {
      const { code, message } = error as SqlError
      const isShared = error instanceof SqlError
      return { code: isShared ? code : (codeOf(error) ?? code), message, isShared }
    }
  }

  /** Closes the connections, for a simulated helper, which has no process to end. */
  close(): void {
    for (const runner of this.#jobRunners ?? []) runner.close()
  }
}
