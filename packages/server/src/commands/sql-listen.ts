/** `kontiki sql --listen`: serves a database to libSQL's clients on a port. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { Database } from '@kontiki/sqlite'
import { handlerWithAccessCheck, requireToken, tokenMatcher } from '@kontiki/sqlite/internal'
import { complain } from '../cli/errors.ts'
import { printLines } from '../cli/output.ts'
import { interruption } from '../cli/signals.ts'
import type { Handler } from '../service/libsql-http.ts'
import { loadCertificate, openLibsqlPort } from '../service/libsql-port.ts'
import { checkSqlPort, type SqlPortFlags } from '../service/port-checks.ts'
import { readTokens, tokenIn, tokenVariable } from '../service/sql-tokens.ts'

export interface ListenFlags extends Omit<SqlPortFlags, 'clusterHasTls'> {
  readonly extendedCodes?: true | undefined
  readonly keyFile?: string | undefined
}

/** Serves the database until a signal arrives. `guard` sees the requests that have the token. */
export async function serveLibsql(
  db: Database,
  flags: ListenFlags & SqlPortFlags,
  guard = (handler: Handler): Handler => handler,
): Promise<void> {
  const { listen, extendedCodes } = flags
  const warn = (line: string): void => complain('kontiki sql', line)
  const tokens = readTokens()
  checkSqlPort(flags, tokens, '--cert-file')
  const generated = tokenIn(tokenVariable) ? [] : [randomBytes(32).toString('hex')]
  const hasToken = tokenMatcher([...tokens.accepted, ...generated])
  const plain = handlerWithAccessCheck(db, { extendedCodes }, requireToken(hasToken))
  const guarded = guard(plain)
  const handler: Handler = (request) =>
    hasToken(request.headers.get('authorization') ?? '') ? guarded(request) : plain(request)
  const certificate = loadCertificate(flags.certFile, flags.keyFile)
  const port = await openLibsqlPort(handler, { listen, certificate, hasToken, warn })
  const signal = interruption()
  printLines([`url: ${port.url}`, ...generated.map((token) => `authToken: ${token}`)])
  await once(signal, 'abort')
  await port.close(0)
}
