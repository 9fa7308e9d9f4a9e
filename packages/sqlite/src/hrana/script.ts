/** Reads the statements of a client's SQL in one pass over its tokens, and in steps. */
import { type Pace, type Steps, workOfBytes } from 'kontiki/internal/base/steps.js'
import { Scanner } from '../sql/scanner.ts'
import { memoized, StatementEnds } from '../sql/sql-text.ts'
import { StatementError } from './errors.ts'
import { type Statement, StatementReader } from './statement.ts'

export interface Script {
  /** Has an error in place of each statement that Kontiki refuses. */
  readonly statements: readonly (Statement | Error)[]
  readonly tokenCount: number
}

const scriptsBySql = new Map<string, Script>()

/** Stops early once the script has more than `tokensMax` tokens. */
export function* readScript(sql: string, pace: Pace, tokensMax: number = Infinity): Steps<Script> {
  const known = scriptsBySql.get(sql)
  if (known !== undefined) return known
  const statements: (Statement | Error)[] = []
  const ends = new StatementEnds()
  let reader: StatementReader | null = null
  let tokenCount = 0
  for (const scanner = new Scanner(sql); scanner.next(); ) {
    if (++tokenCount > tokensMax) return { statements, tokenCount }
    const token = scanner.token()
    if (!ends.add(token)) {
      reader ??= new StatementReader(sql, token.start)
      reader.add(token)
    } else if (reader !== null) {
      // One refusal fails the whole script, so the statements after it only need to be counted.
      const last = statements.at(-1)
      statements.push(last instanceof Error ? last : reader.finish())
      reader = null
      scanner.depth = 0
      pace.add(16)
    }
    if (pace.spend(1 + workOfBytes(token.end - token.start))) yield
  }
  if (reader !== null) statements.push(reader.finish())
  const script = { statements, tokenCount }
  return statements.length === 1 ? memoized(scriptsBySql, sql, () => script) : script
}

/** Returns the statement of a script that must have exactly one. */
export function onlyStatement({ statements: [first, second] }: Script): Statement | Error {
  if (first === undefined) {
    return new StatementError('SQL_NO_STATEMENT', 'SQL string does not contain any statement')
  }
  if (second === undefined) return first
  return new StatementError('SQL_MANY_STATEMENTS', 'SQL string contains more than one statement')
}

export function unlessRefused(statement: Statement | Error): Statement {
  if (statement instanceof Error) throw statement
  return statement
}
