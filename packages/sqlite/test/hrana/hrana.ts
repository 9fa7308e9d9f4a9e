/** A database with a libSQL handler, and a minimal client of the protocol. */
import { onTestFinished } from 'vitest'
import { type Database, openDatabase } from '../../src/index.ts'
import { type LibsqlSettings, libsqlHandler } from '../../src/libsql.ts'
import { newFolder } from '../copy.ts'
import type { Untyped } from '../orm-libraries.ts'

export type Handler = ReturnType<typeof libsqlHandler>

export async function start(schema = '', settings: LibsqlSettings = {}) {
  const migrations = schema ? [schema] : []
  const db = await openDatabase({ dataDir: newFolder(), migrations, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.ready()
  const handler = libsqlHandler(db, { insecure: true, ...settings })
  return { db, handler, stream: new RawStream(handler) }
}

export async function column(db: Database, sql: string): Promise<unknown[]> {
  return (await db.table(sql)).rows.flat()
}

export function post(handler: Handler, body: unknown, init: RequestInit = {}, path = 'pipeline') {
  const text = typeof body === 'string' ? body : JSON.stringify(body)
  const url = `http://kontiki.invalid/v3/${path}`
  return handler(new Request(url, { method: 'POST', body: text, ...init }))
}

export const execute = (sql: string, more = {}) => ({ type: 'execute', stmt: { sql, ...more } })
export const close = { type: 'close' }

/** The batch that libSQL's clients send for a transaction. */
export function transactionBatch(...statements: string[]): object {
  const steps = ['BEGIN', ...statements, 'COMMIT'].map((sql, at) => {
    return { stmt: { sql }, condition: at === 0 ? null : { type: 'ok', step: at - 1 } }
  })
  const failed = { type: 'not', cond: { type: 'ok', step: steps.length - 1 } }
  const rollback = { stmt: { sql: 'ROLLBACK' }, condition: failed }
  return { type: 'batch', batch: { steps: [...steps, rollback] } }
}

export class RawStream {
  baton: string | null = null
  readonly #handler: Handler

  constructor(handler: Handler) {
    this.#handler = handler
  }

  /** Returns the response of each request, or its error. */
  async send(...requests: object[]): Promise<Untyped[]> {
    const response = await post(this.#handler, { baton: this.baton, requests })
    const body: Untyped = await response.json()
    if (!response.ok) throw Object.assign(new Error(body.message), body)
    this.baton = body.baton
    return body.results.map((one: Untyped) => one.error ?? one.response.result ?? one.response)
  }

  /** Returns 'ok' or the error code for each statement. */
  async codes(...statements: string[]): Promise<string[]> {
    const results = await this.send(...statements.map((sql) => execute(sql)))
    return results.map(({ code = 'ok' }) => code)
  }

  async isAutocommit(): Promise<boolean> {
    return (await this.send({ type: 'get_autocommit' }))[0].is_autocommit
  }
}
