/** `--sql-listen`: the store's database, which each server serves from its own copy. */
import { type Database, defineDatabase } from '@kontiki/sqlite'
import {
  handlerWithAccessCheck,
  nameSettings,
  requireToken,
  type TokenMatcher,
  tokenMatcher,
} from '@kontiki/sqlite/internal'
import { realTime } from 'kontiki/internal/api/machines/index.js'
import { closeSteps, whyUnhealthy } from 'kontiki/internal/api/runtime/index.js'
import { assert } from 'kontiki/internal/base/assert.js'
import { featuresOfMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  type RunningStore,
  type StoreMachines,
  withMachines,
} from 'kontiki/internal/store/open-store/index.js'
import { createSqlMeter, reportRefusedTokens } from '../etcd/index.ts'
import { type Handler, statementTimeoutMs } from './libsql-http.ts'
import { lastRequestMs, loadCertificate, openLibsqlPort } from './libsql-port.ts'
import type { ServerLog } from './log.ts'
import { bindHostOf } from './ports.ts'
import { databaseName, type ServeSettings } from './settings.ts'
import type { Shutdown } from './shutdown.ts'
import { closeWithNotice, withReadinessProbe } from './sql-readiness.ts'

/** How long a request waits for the activation of the database, as after the last restart. */
const activationWaitMs = 3000

/** How long a stopping server waits for the running requests. */
const drainTimeoutMs = 5000

const notActiveMessage =
  'the database is not active yet: all servers of the cluster must be running with --sql-listen'

/** What messages advise in place of a program's settings. */
const flagsOfSettings = {
  // The caller sets this limit, and the member cannot tell which kind of caller it has.
  timeoutMs: '--sql-timeout, or --timeout in kontiki sql',
  trialTimeoutMs: '--sql-trial-timeout on all servers',
  queryMemoryBytesMax: '--sql-query-memory',
  skipEntry: '--sql-skip-entry',
  driver: '--sql-driver',
  dataDir: '--data-dir',
}

interface PreparedDatabase {
  readonly machines: StoreMachines
  /** Opens the port for a member that has just been opened with `machines`. */
  serve(member: RunningStore, log: ServerLog, shutdown: Shutdown): Promise<void>
}

/** Throws for an unusable certificate, so that a server with one does not join its cluster. */
export function prepareDatabase(settings: ServeSettings): PreparedDatabase {
  const { sqlListen, sqlTokens, sqlCertFile, sqlKeyFile } = settings
  assert(sqlListen !== undefined, 'only a server with --sql-listen has a database')
  assert(sqlTokens !== undefined, '--sql-listen is not accepted without a token')
  const certificate = loadCertificate(sqlCertFile, sqlKeyFile)
  const timeoutMs = settings.sqlTimeoutMs ?? statementTimeoutMs
  const hasToken = tokenMatcher(sqlTokens.accepted)
  const machines = machinesOf(settings)
  nameSettings(flagsOfSettings)
  const serve: PreparedDatabase['serve'] = async (member, log, { beforeStop }) => {
    const warn = (line: string): void => log.write('warn', 'sql', `--sql-listen: ${line}`)
    const db = databaseOf(member, machines, timeoutMs)
    const ofHandler = { extendedCodes: settings.sqlExtendedCodes, timeoutMs }
    const ended = new AbortController()
    const handler = handlerWithAccessCheck(db, ofHandler, requireToken(hasToken), ended.signal)
    const whenActive = refuseUntilActive(handler, hasToken, member, db)
    const problem = (): string | null => whyUnhealthy(member.server.status())
    const ofPort = {
      listen: { ...sqlListen, host: bindHostOf(sqlListen.host) },
      certificate,
      slots: member.connectionSlots,
      hasToken,
      warn,
    }
    const port = await openLibsqlPort(withReadinessProbe(whenActive, problem), ofPort)
    reportRefusedTokens(member, port.refusedTokens)
    beforeStop(async () => {
      const timer = setTimeout(() => ended.abort(), lastRequestMs)
      await closeWithNotice(port, ofPort, drainTimeoutMs)
      clearTimeout(timer)
      // Release the write lock, so that the other servers need not wait until it expires.
      await closeSteps.get(db)?.()
    })
    log.write('info', 'sql', `serving the clients of libSQL at ${port.url}`, { url: port.url })
  }
  return { machines, serve }
}

function machinesOf(settings: ServeSettings): StoreMachines {
  const database = defineDatabase({
    trialTimeoutMs: settings.sqlTrialTimeoutMs,
    queryMemoryBytesMax: settings.sqlQueryMemoryBytes,
    skipEntry: settings.sqlSkipEntry,
    driver: settings.sqlDriver,
  })
  return { [databaseName]: database }
}

function databaseOf(member: RunningStore, machines: StoreMachines, timeoutMs: number): Database {
  const calls = {} as { readonly machines: { readonly [databaseName]: Database } }
  const telemetry = { meter: createSqlMeter(member) }
  withMachines(calls, member.bytes, machines, timeoutMs, member, realTime(timeoutMs), telemetry)
  return calls.machines[databaseName]
}

/** Without this refusal, a statement would wait for its whole timeout, and repeat its log entry. */
function refuseUntilActive(
  handler: Handler,
  hasToken: TokenMatcher,
  member: RunningStore,
  db: Database,
): Handler {
  let isActive = false
  let refusal: Promise<boolean> | null = null
  const isRefusedByCluster = (): Promise<boolean> => {
    refusal ??= db
      .get('SELECT 1', [], { timeoutMs: activationWaitMs })
      .then(
        () => false,
        ({ code }) => code === 'NOT_ACTIVE',
      )
      .finally(() => (refusal = null))
    return refusal
  }
  return async (request) => {
    const { active } = member.machine.features
    isActive ||= active !== null && featuresOfMachine(databaseName, active) !== null
    if (isActive || request.method !== 'POST') return handler(request)
    const isAuthorized = hasToken(request.headers.get('authorization') ?? '')
    if (!isAuthorized || !(await isRefusedByCluster())) return handler(request)
    const body = { code: 'NOT_ACTIVE', message: notActiveMessage, error: notActiveMessage }
    return Response.json(body, { status: 503 })
  }
}
