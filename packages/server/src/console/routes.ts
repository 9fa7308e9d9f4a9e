/** The HTTP requests of the console: reads their JSON, checks it, and writes the answers. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { pipeline } from 'node:stream/promises'
import type { ActionName, AnswerOfCall, CallName, ReadName } from './messages.ts'
import { failureOf } from './outcomes.ts'
import type { ConsoleSession } from './session.ts'

/** Enough for the longest key with its value, in base64. */
const requestLengthMax = 4 * 1024 * 1024

const actionIdLengthMax = 64

type Fields = Readonly<Record<string, unknown>>

type Calls<Names extends CallName> = {
  readonly [Name in Names]: (
    session: ConsoleSession,
    given: Fields,
  ) => AnswerOfCall<Name> | Promise<AnswerOfCall<Name>>
}

const reads: Calls<ReadName> = {
  health: (session, given) => session.health(wholeNumberField(given, 'after')),
  keys: (session, given) => session.keys(bytesField(given, 'prefix'), bytesField(given, 'from')),
  key: (session, given) =>
    session.key(bytesField(given, 'key'), wholeNumberField(given, 'revision')),
  leases: (session, given) => session.leases(wholeNumberField(given, 'skip')),
  locks: (session) => session.locks(),
  tasks: (session) => session.tasks(),
  queues: (session, given) => session.queues(skipField(given)),
  jobs: (session, given) =>
    session.jobs(textField(given, 'queue'), textField(given, 'state'), skipField(given)),
  job: (session, given) => session.job(textField(given, 'queue'), textField(given, 'job')),
  sql: (session, given) =>
    session.sql(textField(given, 'database'), textField(given, 'sql'), skipField(given)),
  tables: (session, given) => session.tables(textField(given, 'database'), skipField(given)),
  table: (session, given) =>
    session.table(textField(given, 'database'), textField(given, 'table'), skipField(given)),
}

const actions: Calls<ActionName> = {
  run: (session, given) => session.run(textField(given, 'task')),
  retry: (session, given) => session.retry(textField(given, 'queue'), textField(given, 'job')),
  cancel: (session, given) => session.cancel(textField(given, 'queue'), textField(given, 'job')),
  pause: (session, given) => session.changeQueue('pause', textField(given, 'queue')),
  resume: (session, given) => session.changeQueue('resume', textField(given, 'queue')),
  retryAll: (session, given) => session.changeQueue('retryAll', textField(given, 'queue')),
  clear: (session, given) => session.clear(textField(given, 'queue'), textField(given, 'state')),
  put: (session, given) => {
    return session.put(
      bytesField(given, 'key'),
      wholeNumberField(given, 'modRevision'),
      bytesField(given, 'value'),
    )
  },
  delete: (session, given) =>
    session.delete(bytesField(given, 'key'), wholeNumberField(given, 'modRevision')),
  release: (session, given) =>
    session.release(bytesField(given, 'key'), wholeNumberField(given, 'createRevision')),
  transfer: (session, given) => session.transfer(textField(given, 'to')),
}

/** The names of all requests. */
export const callNames: readonly string[] = [...Object.keys({ ...reads, ...actions }), 'backup']

/** Answers a POST to `console/NAME`. A failure is answered with its reason, as text. */
export async function answerConsole(
  session: ConsoleSession,
  name: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const send = (status: number, type: string, body: string): void => {
    response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(body)
  }
  const isAction = Object.hasOwn(actions, name)
  try {
    const given = await readJsonBody(request)
    if (!callNames.includes(name)) return send(404, 'text/plain', 'there is no such request')
    if (!isAction && name !== 'health') session.requireUsableCopy()
    if (name === 'backup') return await sendBackup(session, response)
    const answer = isAction
      ? performAction(session, name as ActionName, given)
      : reads[name as ReadName](session, given)
    send(200, 'application/json', JSON.stringify(await answer))
  } catch (error) {
    // Abort the response, so that the browser does not save a partial backup as complete.
    if (response.headersSent) return void response.destroy()
    const { kind, status } = failureOf(error, isAction)
    response.setHeader('kontiki-failure', kind)
    send(status, 'text/plain', error instanceof Error ? error.message : String(error))
  }
}

function performAction(session: ConsoleSession, name: ActionName, given: Fields): Promise<unknown> {
  const perform = async (): Promise<null> => {
    session.requireUsableCopy()
    return await actions[name](session, given)
  }
  if (given.actionId === undefined) return perform()
  const id = textField(given, 'actionId')
  if (id.length <= actionIdLengthMax) return session.once(`${name} ${id}`, perform)
  throw new Error(`actionId must have at most ${actionIdLengthMax} characters`)
}

async function sendBackup(session: ConsoleSession, response: ServerResponse): Promise<void> {
  const parts = session.backup()
  try {
    const { value } = await parts.next()
    response.writeHead(200, { 'content-type': 'application/octet-stream' }).write(value ?? '')
    await pipeline(parts, response)
  } finally {
    await parts.return()
  }
}

async function readJsonBody(request: IncomingMessage): Promise<Fields> {
  let json = ''
  for await (const part of request.setEncoding('utf8')) {
    if (json.length <= requestLengthMax) json += part
  }
  if (json.length > requestLengthMax) throw new Error('the request is longer than 4 MiB')
  return Object(JSON.parse(json))
}

function textField(given: Fields, name: string): string {
  const value = given[name]
  if (typeof value === 'string') return value
  throw new Error(`${name} must be a string`)
}

function bytesField(given: Fields, name: string): Uint8Array {
  const decoded = Buffer.from(textField(given, name), 'base64')
  if (decoded.toString('base64') === given[name]) return new Uint8Array(decoded)
  throw new Error(`${name} must be base64`)
}

function skipField(given: Fields): number {
  return given.skip === undefined ? 0 : wholeNumberField(given, 'skip')
}

function wholeNumberField(given: Fields, name: string): number {
  const value = given[name]
  if (Number.isSafeInteger(value) && Number(value) >= 0) return Number(value)
  throw new Error(`${name} must be a whole number`)
}
