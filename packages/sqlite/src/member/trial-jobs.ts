/** The part of a trial that runs in a helper process. */
import { writeFileSync } from 'node:fs'
import { Engine } from '../engine/engine.ts'
import type { TrialRequest } from '../engine/requests.ts'
import { Trial, type TrialEnd } from '../engine/trial.ts'

export class TrialJobs {
  readonly #engine: Engine
  #trial: Trial
  #copy: Engine | null = null

  constructor(engine: Engine) {
    this.#engine = engine
    this.#trial = new Trial(engine)
  }

  /** Copies the database, and runs all further trials of this process in the copy. */
  moveToCopy(path: string): void {
    const { driver, driverName } = this.#engine.connection
    writeFileSync(path, '', { mode: 0o600 })
    // The copy need not survive a crash. Unlike VACUUM, VACUUM INTO keeps all rowids.
    driver.exec('PRAGMA synchronous = OFF')
    driver.prepare('VACUUM INTO ?').run(path)
    const copy = new Engine(path, {
      role: 'helper',
      driver: driverName,
      runtime: this.#engine.runtime,
    })
    this.#copy = copy
    copy.connection.driver.exec('PRAGMA synchronous = OFF')
    // A query must need no more memory in the copy than in the original.
    for (const pragma of ['PRAGMA temp_store', 'PRAGMA cache_size']) {
      copy.connection.driver.exec(`${pragma} = ${driver.prepare(pragma).get()?.[0]}`)
    }
    this.#trial = new Trial(copy)
  }

  runTrial(request: TrialRequest): TrialEnd {
    return this.#trial.run(request)
  }

  endTrial(): void {
    this.#trial.end()
  }

  close(): void {
    this.#copy?.connection.close()
    this.#engine.connection.close()
  }
}
