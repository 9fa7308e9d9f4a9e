/** What the text of a client's statement shows: its kind, its parameters and its result. */

import { parseSavepoint } from '../engine/transaction-commands.ts'
import { transactionControl } from '../session/session.ts'
import { answerTuning } from '../session/tuning.ts'
import { refusal } from '../sql/errors.ts'
import { parseForeignKeys, readsForeignKeys } from '../sql/pragma.ts'
import { isRead, type Token } from '../sql/sql-text.ts'
import { tablesIn } from '../sql/table-names.ts'
import { ParameterNumbers, type Parameters } from './parameters.ts'

/** The kinds `query` and `write` run as they are. The others concern the client's connection. */
export type Kind =
  | 'query'
  | 'write'
  | 'begin'
  | 'beginReadOnly'
  | 'commit'
  | 'rollback'
  | 'savepoint'
  | 'release'
  | 'rollbackTo'
  | 'foreignKeys'
  | 'tuning'

export interface Statement extends Parameters {
  readonly kind: Kind
  /** The main keyword, such as `insert`, also after WITH. */
  readonly verb: string
  readonly returnsRows: boolean
  /** Whether it is a query that reads no rows of any table, such as EXPLAIN. */
  readonly readsNoRows: boolean
  /** Whether it calls `last_insert_rowid()` or `changes()`, which need an earlier statement. */
  readonly readsCounters: boolean
}

/** The first tokens show the kind of a statement. A query with more counts as reading rows. */
const headTokensMax = 4096

/** Collects the facts of the statement that begins at `start` in a script, token by token. */
export class StatementReader {
  readonly #script: string
  readonly #start: number
  readonly #parameters: ParameterNumbers
  readonly #head: Token[] = []
  #end = 0
  #last = ''
  #secondLast = ''
  #verb = ''
  #hasReturning = false
  #callsCounter = false

  constructor(script: string, start: number) {
    this.#script = script
    this.#start = start
    this.#parameters = new ParameterNumbers(script, start)
  }

  add(token: Token): void {
    const { text, depth } = token
    this.#parameters.add(token)
    if (this.#head.length < headTokensMax) this.#head.push(token)
    if (depth === 0) {
      const endsWithClause = this.#verb === 'with' && this.#last === ')' && isMainVerb(text)
      if (this.#verb === '' || endsWithClause) this.#verb = text
      this.#hasReturning ||= text === 'returning'
    }
    this.#callsCounter ||= text === ')' && this.#last === '(' && isCounter(this.#secondLast)
    this.#secondLast = this.#last
    this.#last = text
    this.#end = token.end
  }

  /** Returns the statement, or the error with which Kontiki refuses it. */
  finish(): Statement | Error {
    try {
      return this.#statement()
    } catch (error) {
      return error as Error
    }
  }

  #statement(): Statement {
    const head = this.#head
    const verb = this.#verb
    const words = head.filter(({ depth }) => depth === 0).map(({ text }) => text)
    const kind = kindOf(this.#script.slice(this.#start, this.#end), words)
    if (verb === 'alter') checkAlteration(words)
    const { sql, count, names } = this.#parameters.finish(this.#end)
    const isShortSelect = verb === 'select' && head.length < headTokensMax
    return {
      sql,
      count,
      names,
      kind,
      verb,
      returnsRows: kind === 'query' || (isRowChange(verb) && this.#hasReturning),
      readsNoRows: verb === 'explain' || (isShortSelect && tablesIn(head).length === 0),
      readsCounters: verb !== 'create' && verb !== 'explain' && this.#callsCounter,
    }
  }
}

export function isRowChange(verb: string): boolean {
  return verb === 'insert' || verb === 'replace' || verb === 'update' || verb === 'delete'
}

function isMainVerb(word: string): boolean {
  return isRowChange(word) || word === 'select' || word === 'values'
}

function kindOf(sql: string, words: readonly string[]): Kind {
  if (words[0] === 'begin' && words.length <= 4) {
    const text = words.join(' ')
    if (/^begin (readonly( transaction)?|transaction readonly)$/.test(text)) return 'beginReadOnly'
    // SQLite ignores a name after TRANSACTION.
    if (/^begin( deferred| immediate| exclusive)? transaction \S+$/.test(text)) return 'begin'
  }
  const control = transactionControl(words.length <= 3 ? words.join(' ') : '')
  if (control !== null) return control
  if (parseSavepoint(sql) !== null) {
    return words[0] === 'savepoint' || words[0] === 'release' ? words[0] : 'rollbackTo'
  }
  if (readsForeignKeys(sql) || parseForeignKeys(sql) !== null) return 'foreignKeys'
  if (answerTuning(sql) !== null) return 'tuning'
  return isRead(sql) ? 'query' : 'write'
}

/** Refuses libSQL's own `ALTER COLUMN … TO`, which drizzle-kit writes for the dialect `turso`. */
function checkAlteration(words: readonly string[]): void {
  const at = words.indexOf('alter', 1)
  if (at === -1 || words[at + 1] !== 'column' || words[at + 3] !== 'to') return
  const advice = "rebuild the table, as drizzle-kit does with dialect: 'sqlite'"
  throw refusal("libSQL's ALTER COLUMN", `SQLite lacks it; ${advice}`)
}

function isCounter(word: string): boolean {
  return word === 'last_insert_rowid' || word === 'changes'
}
