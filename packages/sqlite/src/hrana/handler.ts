/** The HTTP endpoints of libSQL's protocol, Hrana. */

import { type CallClock, onAbort } from 'kontiki/internal/api/calls/index.js'
import { checkNames, checkSwitch } from 'kontiki/internal/base/options.js'
import { checkTime } from 'kontiki/internal/consensus/client/index.js'
import type { Database } from '../client/database.ts'
import { clockOf } from '../client/statements.ts'
import { lockSettingsOf, type TransactionSettings } from '../client/transaction-settings.ts'
import { runPaced } from '../engine/paced.ts'
import { checkDatabase } from '../session/session.ts'
import { type AccessCheck, accessCheckFor } from './access.ts'
import type { SharedState } from './connection.ts'
import { RequestError } from './errors.ts'
import { writeJson } from './json-writer.ts'
import { isOnlyRollback, lostStreamError } from './lost-stream.ts'
import { OpenStreams } from './open-streams.ts'
import { Rebuilds } from './rebuilds.ts'
import { readJson } from './request-body.ts'
import { batonOf, type Operation, RequestDecoder } from './requests.ts'
import { Stream } from './stream.ts'

/** The settings of `libsqlHandler`. Those of `Database.begin` apply to each transaction. */
export interface LibsqlSettings extends Omit<TransactionSettings, 'signal'> {
  /**
   * The token that each request must have, as `Authorization: Bearer TOKEN`: a random string of at
   * least 16 characters. Required, unless `insecure` is set.
   */
  readonly authToken?: string | undefined
  /**
   * Accepts a missing or weak `authToken`. Without a token, every request that reaches the handler
   * can read and change the whole database. That is safe if the handler is only passed as `fetch`.
   */
  readonly insecure?: boolean | undefined
  /**
   * Reports SQLite's extended codes, such as `SQLITE_CONSTRAINT_UNIQUE`, which some applications
   * expect from a local file. Default: false, for the codes of libSQL's server.
   */
  readonly extendedCodes?: boolean | undefined
}

const settingNames = ['authToken', 'insecure', 'extendedCodes', 'timeoutMs', 'holdMs', 'exclusive']

/** Matches the end of a URL's path, so that a web server can mount the handler at any prefix. */
const endpointPattern = /\/(v[23]|v[23]\/pipeline|v3\/cursor)\/?$/

/**
 * Returns an HTTP handler that serves a database to libSQL's clients. Pass it as `fetch` to
 * `createClient`, or mount it in a web server. Throws without `authToken` or `insecure`.
 *
 * @example
 * ```ts
 * const fetch = libsqlHandler(db, { insecure: true }) // no port is open
 * const client = createClient({ url: 'http://kontiki.invalid', fetch })
 * ```
 */
export function libsqlHandler(
  db: Database,
  settings: LibsqlSettings = {},
): (request: Request) => Promise<Response> {
  checkDatabase('libsqlHandler', db)
  checkNames('libsqlHandler', settings, settingNames)
  return handlerWithAccessCheck(db, settings, accessCheckFor(settings))
}

/**
 * Like {@link libsqlHandler}, with the caller's check in place of the setting `authToken`. `ended`
 * aborts when no further request can arrive.
 */
export function handlerWithAccessCheck(
  db: Database,
  settings: LibsqlSettings,
  checkAccess: AccessCheck,
  ended?: AbortSignal,
): (request: Request) => Promise<Response> {
  const { authToken: _, insecure: __, extendedCodes = false, ...ofTransactions } = settings
  checkSwitch('extendedCodes', extendedCodes)
  lockSettingsOf(ofTransactions)
  if (settings.timeoutMs !== undefined) checkTime('timeoutMs', settings.timeoutMs)
  const rebuilds = new Rebuilds(db)
  const shared: SharedState = { db, settings: ofTransactions, rebuilds, doubts: new Map() }
  const clock = clockOf(db)
  const streams = new OpenStreams(clock, ended)
  return async (request) => {
    try {
      const endpoint = endpointOf(request)
      checkAccess(request.headers)
      if (endpoint === 'version') return new Response(null)
      const body = await readJson(request, clock)
      const baton = batonOf(body)
      const kept = baton === null ? null : streams.take(baton)
      const stream = kept ?? new Stream(shared, extendedCodes)
      if (baton !== null && kept === null) {
        if (endpoint === 'cursor' || !isOnlyRollback(body)) throw lostStreamError()
        await stream.failTransaction(lostStreamError())
      }
      return await respond(
        { endpoint, body, stream, isNew: kept === null },
        streams,
        request,
        clock,
      )
    } catch (error) {
      if (!(error instanceof RequestError)) throw error
      return refusalFor(request, error)
    }
  }
}

function refusalFor({ headers }: Request, { message, code, status }: RequestError): Response {
  const type = headers.get('content-type') ?? ''
  if (!type.startsWith('application/grpc')) {
    // The client for Go shows only the field `error`.
    return Response.json({ message, code, error: `${code}: ${message}` }, { status })
  }
  // An embedded replica speaks gRPC, and shows only an error of gRPC. 12 is UNIMPLEMENTED.
  const ofGrpc = { 'content-type': type, 'grpc-status': '12', 'grpc-message': message }
  return new Response(null, { headers: ofGrpc })
}

function endpointOf({ url, method }: Request): 'version' | 'pipeline' | 'cursor' {
  const path = endpointPattern.exec(url.split('?', 1)[0] ?? '')?.[1]
  if (path === undefined) {
    const message =
      'Kontiki serves Hrana 2 and 3 over HTTP with JSON, at v2/pipeline, v3/pipeline and ' +
      'v3/cursor. It has no WebSockets, protobuf, embedded replicas or Hrana 1: ' +
      'use a URL with http: or https:, and no syncUrl'
    throw new RequestError(404, 'NOT_SUPPORTED', message)
  }
  const endpoint = (path.split('/')[1] ?? 'version') as 'version' | 'pipeline' | 'cursor'
  const needed = endpoint === 'version' ? 'GET' : 'POST'
  if (method !== needed) throw new RequestError(405, 'NOT_SUPPORTED', `${path} takes ${needed}`)
  return endpoint
}

/** Whether the client keeps no connection: it closes the stream, and does not ask for its state. */
function isSingleCall(operations: readonly Operation[]): boolean {
  const asksForState = operations.some(({ type }) => type === 'get_autocommit')
  return operations.at(-1)?.type === 'close' && !asksForState
}

interface StreamRequest {
  readonly endpoint: 'pipeline' | 'cursor'
  readonly body: unknown
  readonly stream: Stream
  readonly isNew: boolean
}

/** Runs a request on its stream. The stream stays open only if the client gets its next baton. */
async function respond(
  { endpoint, body, stream, isNew }: StreamRequest,
  streams: OpenStreams,
  { signal }: Request,
  clock: CallClock,
): Promise<Response> {
  const decoder = new RequestDecoder(stream.texts)
  const stopListening = onAbort(signal ?? undefined, () => stream.abort())
  let baton: string | null = null
  try {
    const operations =
      endpoint === 'pipeline' ? await runPaced(clock, decoder.pipeline(body)) : null
    const steps = operations === null ? await runPaced(clock, decoder.batch(body)) : []
    if (isNew && operations?.at(-1)?.type !== 'close') streams.add(stream)
    if (batonOf(body) === null && isSingleCall(operations ?? [])) await stream.expectNoRollback()
    const results = await (operations ? stream.pipeline(operations) : stream.cursor(steps))
    // Reject as `fetch` does. An answer without a baton would make a client open a new stream.
    signal?.throwIfAborted?.()
    baton = stream.isClosed ? null : streams.keep(stream)
    const head = { baton, base_url: null }
    const writing = operations
      ? writeJson([{ ...head, results }], '')
      : writeJson(linesOf(head, results), '\n')
    return new Response(await runPaced(clock, writing), {
      headers: { 'content-type': 'application/json' },
    })
  } finally {
    stopListening()
    if (baton === null) await streams.close(stream)
  }
}

function* linesOf(head: object, entries: Iterable<object>): Generator<object> {
  yield head
  yield* entries
}
