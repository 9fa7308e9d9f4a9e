/** The methods of sqlite3 and better-sqlite3 that programs call in Knex's hook `afterCreate`. */

import type { Params } from '../../engine/values.ts'
import type { Session } from '../../session/session.ts'
import { isTuning } from '../../session/tuning.ts'
import { refusal } from '../../sql/errors.ts'
import { parseForeignKeys } from '../../sql/pragma.ts'
import { statementsOf } from '../../sql/sql-text.ts'

export class HookConnection {
  /** The ORM's shared session during `afterCreate`; later a new one at each pool checkout. */
  session: Session
  #statements: Promise<unknown> = Promise.resolve()

  constructor(session: Session) {
    this.session = session
    for (const name of ['aggregate', 'all', 'function', 'get', 'loadExtension']) {
      const refuse = (): never => {
        throw refusal(`${name}() in afterCreate`, 'the hook can only call run, exec and pragma')
      }
      Object.assign(this, { [name]: refuse })
    }
  }

  run(script: string, ...rest: unknown[]): this {
    const callback = typeof rest.at(-1) === 'function' ? rest.pop() : null
    const { session } = this
    for (const sql of statementsOf(script).filter((one) => !isTuning(one))) {
      const keys = parseForeignKeys(sql)
      const run = () => session.table(sql, rest.flat() as Params)
      // Set only the initial value: the hook reruns as the pool grows, perhaps after other pragmas.
      if (keys !== null) session.foreignKeys.setInitial(keys)
      else this.#statements = this.#statements.then(run)
    }
    const error = this.#statements.then(() => null).catch((thrown: unknown) => thrown)
    if (typeof callback === 'function') this.#statements = error.then((one) => void callback(one))
    return this
  }

  exec(script: string, ...rest: unknown[]): this {
    return this.run(script, ...rest)
  }

  pragma(text: string): void {
    this.run(`PRAGMA ${text}`)
  }

  prepare(sql: string): { run(...values: unknown[]): void } {
    return { run: (...values) => void this.run(sql, ...values) }
  }

  serialize(calls?: () => void): void {
    calls?.()
  }

  /** Waits for the hook's statements. Rejects once if a statement without a callback has failed. */
  protected async ready(): Promise<Session> {
    const [statements, session] = [this.#statements, this.session]
    this.#statements = statements.catch(() => {})
    await statements
    return session
  }
}
