/**
 * `kontiki kv`: reads and changes a replicated store, with one subcommand per operation. Those that
 * hold something, such as a lock, are in holding.ts.
 */

import type { Readable } from 'node:stream'
import { Command, InvalidArgumentError, Option } from 'commander'
import {
  bytesCodec,
  type Consistency,
  describeClientEvent,
  KontikiError,
  Store,
  type StoreChange,
  type StoreCondition,
  type StoreEntry,
  StoreError,
  type StoreOperation,
} from 'kontiki'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { decodeText } from 'kontiki/internal/disk'
import { StoreClient } from 'kontiki/internal/library/connect-store.js'
import {
  bytesOf,
  putOf,
  requestBytesMax,
  textOf,
  unexpected,
} from 'kontiki/internal/library/store-connection.js'
import {
  type Condition,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type Operation,
  wholeRange,
} from 'kontiki/internal/store'
import {
  addressList,
  type ClusterFlags,
  duration,
  durationText,
  serversOption,
  tlsOption,
  userOption,
  wholeNumber,
} from '../../cli/arguments.ts'
import { complain, reasonFor } from '../../cli/errors.ts'
import { printLines } from '../../cli/output.ts'
import { Interrupted, interruption } from '../../cli/signals.ts'
import { electCommand, leaseCommand, leaseId, lockCommand } from './locks.ts'

/** Time for about ten elections, in case the leader fails during the operation. */
const defaultTimeoutMs = 5000
const timeoutMostMs = 60 * 60_000

const defaultLimit = 1000

const valueArgument = 'the value, or - to read it from standard input'

export function kvCommand(): Command {
  const command = new Command('kv').description(
    'Reads and changes a replicated store. Every change takes effect exactly once, even if ' +
      'messages are lost. Reads are linearizable by default. Exit status: 0 done, 1 failed (the ' +
      'message states whether anything may have changed), 2 wrong usage, 3 the key does not ' +
      'exist or is not as expected. See docs/guide/serve.md.',
  )
  const operations = [...readCommands(), ...changeCommands(), transactionCommand()]
  for (const operation of [...operations, leaseCommand(), lockCommand(), electCommand()]) {
    command.addCommand(operation)
  }
  return command
}

function readCommands(): Command[] {
  return [
    reading('get', 'Prints the value of a key.')
      .argument('<key>')
      .option('--raw', 'print no line feed after the value')
      .action((key, given: KvSettings & { consistency: Consistency; raw?: true }) =>
        run(given, 'get', key, false, (context) => {
          return get(context, key, { ...given, raw: given.raw ?? false })
        }),
      ),
    reading('list', 'Prints keys and values in order, one per line.')
      .argument('[prefix]', 'only keys with this prefix', '')
      .option('--limit <number>', 'maximum number of keys', wholeNumber(1, 1e9), defaultLimit)
      .option('--after <key>', 'only keys after this one', '')
      .option('--keys-only', 'print no values')
      .action((prefix, given: KvSettings & ListOptions & { keysOnly?: true }) =>
        run(given, 'list', prefix, false, async (context) => {
          const reply = await list(context, prefix, { ...given, keysOnly: given.keysOnly ?? false })
          if (!given.json) hint(reply)
          return reply
        }),
      ),
    base('watch', 'Prints each change of a key, one per line, until it is interrupted.', false)
      .argument('<key>')
      .option('--prefix', 'watch all keys that begin with this one')
      .addOption(
        new Option('--from-index <number>', 'begin with an earlier change').argParser(
          wholeNumber(0, Number.MAX_SAFE_INTEGER),
        ),
      )
      .action((key, given: KvSettings & WatchOptions) =>
        run(given, 'watch', key, false, (context) => watch(context, key, given)),
      ),
  ]
}

function changeCommands(): Command[] {
  return [
    expecting(base('put', 'Sets the value of a key.'))
      .argument('<key>')
      .argument('<value>', valueArgument)
      .addOption(
        new Option('--lease <id>', 'delete the key when this lease ends').argParser(leaseId),
      )
      .action((key, value, given: KvSettings & KeyExpectation & { lease?: bigint }) =>
        run(given, 'put', key, true, async (context) => {
          return put(context, key, await readValue(value, given.encoding, process.stdin), given)
        }),
      ),
    base('cas', 'Sets a value if the key still has the old one.')
      .argument('<key>')
      .argument('<old>', 'the value that the key must have')
      .argument('<value>', valueArgument)
      .action((key, expected, value, given: KvSettings, command: Command) => {
        if (expected === '-')
          command.error('error: only the new value can be read from standard input')
        return run(given, 'cas', key, true, async (context) => {
          const before = await readValue(expected, given.encoding, process.stdin)
          const after = await readValue(value, given.encoding, process.stdin)
          return compareAndSet(context, key, before, after)
        })
      }),
    expecting(base('delete', 'Removes a key.')) //
      .argument('<key>')
      .action((key, given: KvSettings & KeyExpectation) =>
        run(given, 'delete', key, true, (context) => remove(context, key, given)),
      ),
    base('incr', 'Adds to the number in a key, and prints the sum.')
      .argument('<key>')
      .argument('[by]', 'the number to add', integer, 1)
      .action((key, by, given: KvSettings) =>
        run(given, 'incr', key, true, (context) => increment(context, key, by)),
      ),
    base('append', 'Appends to the value of a key.')
      .argument('<key>')
      .argument('<value>', valueArgument)
      .action((key, value, given: KvSettings) =>
        run(given, 'append', key, true, async (context) => {
          return append(context, key, await readValue(value, given.encoding, process.stdin))
        }),
      ),
  ]
}

/** The transaction has the form of `store.transaction`, in JSON. */
function transactionCommand(): Command {
  return base('txn', 'Carries out several operations at once, if all conditions hold.')
    .argument('<transaction>', 'JSON as in the example, or - to read it from standard input')
    .addHelpText(
      'after',
      `
Example:
  kontiki kv txn '{ "if": [{ "key": "seat", "version": 0 }],
                    "do": [{ "put": "seat", "value": "Ada" }, { "delete": "free/seat" }],
                    "else": [{ "get": "seat" }] }'
A condition has the version, the index or the value of a key. Version 0 means that the key does not
exist. { "delete": { "prefix": "free/" } } deletes all keys with a prefix. If the conditions do not
hold, the exit status is 3.`,
    )
    .action((text, given: KvSettings) =>
      run(given, 'txn', '', true, async (context) => {
        const bytes = await readValue(text, 'text', process.stdin)
        return transact(context, parseTransaction(bytes, given.encoding))
      }),
    )
}

function hint({ json }: KvReply): void {
  const { next } = json as { readonly next: string | null }
  if (next === null) return
  say(`there are more keys; continue with --after ${JSON.stringify(next)}`)
}

/** Creates a command with the options that all have. `isBrief`: it has a time limit. */
export function base(name: string, what: string, isBrief = true): Command {
  const command = new Command(name)
    .description(what)
    .addOption(serversOption().makeOptionMandatory())
    .addOption(tlsOption())
    .addOption(userOption())
  if (isBrief) {
    command.addOption(
      new Option('--timeout <time>', 'time limit for the operation')
        .argParser(duration(1, timeoutMostMs))
        .default(defaultTimeoutMs, durationText(defaultTimeoutMs)),
    )
  }
  return command
    .addOption(
      new Option('--encoding <name>', 'encoding of values in arguments and in the output')
        .choices(encodings)
        .default('text'),
    )
    .option('--json', 'print one JSON object, also after a failure')
    .option('--verbose', 'log each step to standard error')
}

function reading(name: string, what: string): Command {
  return base(name, what).addOption(
    new Option('--consistency <kind>', 'stale: read from any server, perhaps an old value')
      .choices(['linearizable', 'lease', 'stale'])
      .default('linearizable'),
  )
}

function expecting(command: Command): Command {
  const number = wholeNumber(0, Number.MAX_SAFE_INTEGER)
  return command
    .addOption(
      new Option(
        '--expect-version <number>',
        'only if the key has this version; 0: if it does not exist',
      )
        .argParser(number)
        .conflicts('expectIndex'),
    )
    .addOption(
      new Option(
        '--expect-index <number>',
        'only if the change with this index was its last; 0: if it does not exist',
      ).argParser(number),
    )
}

function integer(text: string): number {
  const value = /^[+-]?\d{1,16}$/.test(text) ? Number(text) : Number.NaN
  if (Number.isSafeInteger(value)) return value
  throw new InvalidArgumentError('It must be a whole number of at most 2^53 - 1.')
}

/*
 * Running one operation, from its client to the exit status: 0 if it was done, 1 if it failed, 3 if
 * the key is missing or not as expected. The message of a failure states whether anything may have
 * been changed.
 */

export interface KvSettings extends ClusterFlags {
  /** Undefined for an operation without a time limit. */
  readonly timeout?: number
  readonly encoding: Encoding
  readonly json?: true
  readonly verbose?: true
}

/** The name and key of an operation, for messages. */
interface Naming {
  readonly name: string
  readonly key: string
  readonly isChange: boolean
}

const notAsExpectedStatus = 3

export async function run(
  settings: KvSettings,
  name: string,
  key: string,
  isChange: boolean,
  operation: (context: OperationContext) => Promise<KvReply>,
): Promise<void> {
  const servers = addressList(settings.servers)
  const signal = interruption()
  const connection = new StoreClient({
    servers,
    tls: settings.tls,
    login: settings.user,
    ...(settings.verbose ? { trace: (event) => say(describeClientEvent(event)) } : {}),
  })
  const deadline = performance.now() + (settings.timeout ?? Number.POSITIVE_INFINITY)
  const context: OperationContext = {
    connection,
    store: new Store(connection, bytesCodec),
    encoding: settings.encoding,
    isJson: settings.json === true,
    signal,
    settings: () => ({ timeoutMs: Math.max(1, deadline - performance.now()), signal }),
  }
  try {
    answer(settings, await operation(context))
  } catch (error) {
    process.exitCode = failed(settings, { name, key, isChange }, error)
  } finally {
    await connection.close()
  }
}

function answer({ json }: KvSettings, { output, json: object, complaint, status }: KvReply): void {
  if (json && object !== null) printLines([JSON.stringify(object)])
  else if (!json) process.stdout.write(process.stdout.isTTY ? forTerminal(output) : output)
  if (complaint !== null) say(complaint)
  process.exitCode = status ?? (complaint === null ? 0 : notAsExpectedStatus)
}

/**
 * Reports a failure of the cluster or the store, and returns the exit status. Rethrows other
 * errors.
 */
function failed({ json }: KvSettings, naming: Naming, error: unknown): number {
  const isKnown =
    error instanceof KontikiError || error instanceof StoreError || error instanceof NumberError
  if (!isKnown) throw error
  const { code, outcome } = error
  const message = reasonFor(error)
  say(`${naming.name} ${naming.key} failed${effect(naming, outcome)}: ${message}`)
  if (json) printLines([JSON.stringify({ error: { code, outcome, message } })])
  return error.cause instanceof Interrupted ? error.cause.status : 1
}

function effect({ isChange }: Naming, outcome: KontikiError['outcome']): string {
  if (!isChange) return ''
  if (outcome === 'applied') return ' after it was applied'
  return outcome === 'notApplied'
    ? ', and nothing was changed'
    : ', and it is unknown whether it was or will be applied'
}

function say(line: string): void {
  complain('kontiki kv', line)
}

/*
 * The operations. Each one calls the store and formats the result. In the output, the index of a
 * change is the store's revision.
 */

/** The result of an operation. */
export interface KvReply {
  /** For standard output: raw bytes, or lines. */
  readonly output: Uint8Array | string
  /** Null if there is nothing to print. */
  readonly json: object | null
  /**
   * Why the exit status is 3: the key is missing or not as expected. Null: the exit status is 0.
   */
  readonly complaint: string | null
  /** Another exit status, such as that of a program. */
  readonly status?: number
}

export interface OperationContext {
  readonly connection: StoreClient
  readonly store: Store<Uint8Array>
  readonly encoding: Encoding
  readonly isJson: boolean
  /** Aborts when the command is interrupted. */
  readonly signal: AbortSignal
  /** Returns the options for one request: the time that is left, and the signal. */
  readonly settings: () => { readonly timeoutMs: number; readonly signal: AbortSignal }
}

export interface KeyExpectation {
  readonly expectVersion?: number
  readonly expectIndex?: number
}

interface ListOptions {
  readonly consistency: Consistency
  readonly limit: number
  readonly after: string
  readonly keysOnly: boolean
}

interface WatchOptions {
  readonly prefix?: true
  readonly fromIndex?: number
}

async function get(
  { store, encoding, settings }: OperationContext,
  key: string,
  options: { readonly consistency: Consistency; readonly raw: boolean },
): Promise<KvReply> {
  const entry = await store.get(key, { ...settings(), consistency: options.consistency })
  if (entry === null) return absent(key)
  const value = encodeValue(entry.value, encoding)
  return done(options.raw ? value : Buffer.concat([value, newline]), entryJson(entry, encoding))
}

const newline = Buffer.from('\n')

/** Lists up to `limit` keys, all as of the same moment. */
async function list(
  { connection, encoding, settings }: OperationContext,
  prefix: string,
  { consistency, limit, after, keysOnly }: ListOptions,
): Promise<KvReply> {
  const range = {
    ...wholeRange,
    keys: keysAfter(prefix, after),
    limit: Math.min(limit + 1, defaultLimit),
    keysOnly,
  }
  const entries: StoreEntry<Uint8Array>[] = []
  let next: string | null = null
  for await (const entry of connection.entries(range, () => ({ consistency, ...settings() }))) {
    if (entries.length === limit) {
      next = entries.at(-1)?.key ?? null
      break
    }
    entries.push(entryOf(entry))
  }
  const lines = entries.map((entry) => listLine(entry, encoding, keysOnly))
  const shown = entries.map((entry) => (keysOnly ? keyJson(entry) : entryJson(entry, encoding)))
  return done(lines.join(''), { kind: 'page', entries: shown, next })
}

/** Returns the keys with a prefix that come after another key. */
function keysAfter(prefix: string, after: string): KeyRange {
  const keys = keysWithPrefix(bytesOf(prefix))
  if (keys.kind === 'key' || after < prefix) return keys
  return after === '' ? keys : { ...keys, first: bytesOf(`${after}\0`) }
}

function listLine(
  { key, value }: StoreEntry<Uint8Array>,
  encoding: Encoding,
  keysOnly: boolean,
): string {
  const name = onOneLine(Buffer.from(key), 'text')
  return keysOnly ? `${name}\n` : `${name}\t${onOneLine(value, encoding)}\n`
}

/** Prints the changes until the command is interrupted. */
async function watch(
  { store, encoding, isJson, signal }: OperationContext,
  key: string,
  { prefix, fromIndex }: WatchOptions,
): Promise<never> {
  const from = fromIndex === undefined ? {} : { fromRevision: fromIndex }
  const changes = store.watch(prefix === true ? { prefix: key } : key, { signal, ...from })
  for await (const change of changes) {
    if (isJson) printLines([JSON.stringify(changeJson(change, encoding))])
    else process.stdout.write(changeLine(change, encoding))
  }
  throw signal.reason
}

function changeLine(change: StoreChange<Uint8Array>, encoding: Encoding): string {
  if (change.kind === 'put') return `put\t${listLine(change.entry, encoding, false)}`
  return `delete\t${onOneLine(Buffer.from(change.key), 'text')}\n`
}

function changeJson(change: StoreChange<Uint8Array>, encoding: Encoding): object {
  if (change.kind === 'put') return { kind: 'put', ...entryJson(change.entry, encoding) }
  return { kind: 'delete', key: change.key, modificationIndex: change.revision }
}

async function put(
  context: OperationContext,
  key: string,
  value: Uint8Array,
  { lease = 0n, ...expected }: KeyExpectation & { readonly lease?: bigint },
): Promise<KvReply> {
  const change = putOf(bytesOf(key), value, lease)
  return changed(key, await changeIf(context, key, conditionsOf(key, expected), change))
}

async function compareAndSet(
  context: OperationContext,
  key: string,
  expected: Uint8Array,
  value: Uint8Array,
): Promise<KvReply> {
  const keys = keyRange(key)
  const isExpected = { keys, comparison: 'equal', target: 'value', operand: expected } as const
  const change = putOf(bytesOf(key), value, 0n)
  return changed(key, await changeIf(context, key, [isExpected], change))
}

async function append(context: OperationContext, key: string, value: Uint8Array): Promise<KvReply> {
  const entry = await update(context, key, (before) => {
    return before === null ? value : Buffer.concat([before, value])
  })
  return changed(key, { succeeded: true, entry })
}

async function increment(context: OperationContext, key: string, by: number): Promise<KvReply> {
  let sum = 0
  const entry = await update(context, key, (before) => {
    sum = sumOf(before, by)
    return Buffer.from(String(sum))
  })
  return done(`${sum}\n`, { kind: 'incremented', key, value: sum, ...revisionsOf(entry) })
}

/** `incr` cannot change this value. */
class NumberError extends Error {
  override readonly name = 'NumberError'
  readonly code: 'notANumber' | 'outOfRange'
  readonly outcome = 'notApplied'

  constructor(code: 'notANumber' | 'outOfRange', message: string) {
    super(message)
    this.code = code
  }
}

/** Adds to a whole number in decimal digits. A missing value counts as 0. */
function sumOf(value: Uint8Array | null, by: number): number {
  const text = value === null ? '0' : Buffer.from(value).toString('latin1')
  const before = Number(text)
  if (String(before) !== text) {
    throw new NumberError('notANumber', 'the value is not a whole number in decimal digits')
  }
  const sum = before + by
  if (Number.isSafeInteger(before) && Number.isSafeInteger(sum)) return sum
  throw new NumberError('outOfRange', 'the number would be above 2^53 - 1, or below its negative')
}

async function remove(
  context: OperationContext,
  key: string,
  expected: KeyExpectation,
): Promise<KvReply> {
  const change = { kind: 'delete', keys: keyRange(key), withPrevious: false } as const
  const result = await changeIf(context, key, conditionsOf(key, expected), change)
  if (!result.succeeded) return conflict(key, result.entry)
  return result.entry === null ? absent(key) : done('deleted\n', { kind: 'deleted', key })
}

/** The result of a change: the key after a put, but before a deletion; null if it did not exist. */
interface Changed {
  readonly succeeded: boolean
  readonly entry: StoreEntry<Uint8Array> | null
}

/**
 * Makes a change if the conditions hold. The returned entry has its value only if they do not hold.
 */
async function changeIf(
  { connection, settings }: OperationContext,
  key: string,
  conditions: readonly Condition[],
  change: Operation,
): Promise<Changed> {
  const look = { ...wholeRange, keys: keyRange(key), keysOnly: true }
  const failure = [{ ...look, keysOnly: false }]
  const success = change.kind === 'put' ? [change, look] : [look, change]
  const transaction = { kind: 'transaction', conditions, success, failure } as const
  const result = await connection.propose(transaction, settings())
  if (result.kind !== 'transaction') return unexpected(result)
  const found = result.results.find((one) => one.kind === 'range')
  const [entry] = found?.kind === 'range' ? found.entries : []
  return { succeeded: result.succeeded, entry: entry === undefined ? null : entryOf(entry) }
}

/**
 * Changes a value depending on the present one, which is null if the key does not exist. The key
 * keeps its lease.
 */
async function update(
  context: OperationContext,
  key: string,
  changeOf: (before: Uint8Array | null) => Uint8Array,
): Promise<StoreEntry<Uint8Array>> {
  let before = await context.store.get(key, context.settings())
  for (;;) {
    const value = changeOf(before?.value ?? null)
    const isUnchanged = conditionsOf(key, { expectIndex: before?.modRevision ?? 0 })
    const change = putOf(bytesOf(key), value, before === null ? 0n : null)
    const { succeeded, entry } = await changeIf(context, key, isUnchanged, change)
    if (succeeded && entry !== null) return entry
    before = entry
  }
}

function keyRange(key: string): KeyRange {
  return { kind: 'key', key: bytesOf(key) }
}

function conditionsOf(key: string, { expectVersion, expectIndex }: KeyExpectation): Condition[] {
  const common = { keys: keyRange(key), comparison: 'equal' } as const
  if (expectVersion !== undefined) {
    return [{ ...common, target: 'version', operand: expectVersion }]
  }
  return expectIndex === undefined
    ? []
    : [{ ...common, target: 'modRevision', operand: expectIndex }]
}

function entryOf({ key, ...entry }: KeyValue): StoreEntry<Uint8Array> {
  return { ...entry, key: textOf(key) }
}

function changed(key: string, { succeeded, entry }: Changed): KvReply {
  if (!succeeded || entry === null) return conflict(key, entry)
  return done(`${revisionText(entry)}\n`, { kind: 'changed', key, ...revisionsOf(entry) })
}

function revisionText({ version, modRevision }: StoreEntry<Uint8Array>): string {
  return `version ${version} index ${modRevision}`
}

function conflict(key: string, entry: StoreEntry<Uint8Array> | null): KvReply {
  const found = entry === null ? 'does not exist' : `has ${revisionText(entry)}`
  const complaint = `conflict: ${key} ${found}; nothing was changed`
  const current = entry === null ? null : revisionsOf(entry)
  return { output: '', json: { kind: 'conflict', key, current }, complaint }
}

function absent(key: string): KvReply {
  return missing(key, { kind: 'absent', key })
}

/** The reply if something does not exist. */
export function missing(what: string, json: object): KvReply {
  return { output: '', json, complaint: `${what} does not exist` }
}

export function done(output: Uint8Array | string, json: object): KvReply {
  return { output, json, complaint: null }
}

function revisionsOf({ version, createRevision, modRevision }: StoreEntry<Uint8Array>): object {
  return { version, createIndex: createRevision, modificationIndex: modRevision }
}

function keyJson(entry: StoreEntry<Uint8Array>): object {
  return { key: entry.key, ...revisionsOf(entry) }
}

function entryJson(entry: StoreEntry<Uint8Array>, encoding: Encoding): object {
  return { key: entry.key, ...jsonValue(entry.value, encoding), ...revisionsOf(entry) }
}

/* Transactions in JSON. */

interface Transaction {
  readonly if: readonly StoreCondition<Uint8Array>[]
  readonly do: readonly StoreOperation<Uint8Array>[]
  readonly else: readonly StoreOperation<Uint8Array>[]
}

async function transact(
  { store, encoding, settings }: OperationContext,
  transaction: Transaction,
): Promise<KvReply> {
  const { succeeded, revision, entries } = await store.transaction(transaction, settings())
  const found = entries.filter((entry) => entry !== null)
  const json = entries.map((entry) => (entry === null ? null : entryJson(entry, encoding)))
  return {
    output: found.map((entry) => listLine(entry, encoding, false)).join(''),
    json: { kind: 'transaction', succeeded, index: revision, entries: json },
    complaint: succeeded ? null : 'the conditions do not hold',
  }
}

/** Throws a {@link ValueError} if the text is not a transaction. */
function parseTransaction(bytes: Uint8Array, encoding: Encoding): Transaction {
  let given: unknown
  try {
    given = JSON.parse(decodeText(bytes, 'refuse'))
  } catch (error) {
    throw new ValueError(`the transaction is not JSON: ${reasonFor(error)}`)
  }
  const parts = fieldsOf(given, 'the transaction', ['if', 'do', 'else'])
  const list = <Item>(name: string, itemOf: (item: unknown) => Item): Item[] => {
    const items = parts[name] ?? []
    if (!Array.isArray(items)) throw new ValueError(`"${name}" must be a list`)
    return items.map(itemOf)
  }
  const operation = (item: unknown) => parseOperation(item, encoding)
  return {
    if: list('if', (item) => parseCondition(item, encoding)),
    do: list('do', operation),
    else: list('else', operation),
  }
}

function parseCondition(item: unknown, encoding: Encoding): StoreCondition<Uint8Array> {
  const { key, version, index, value } = fieldsOf(item, 'a condition', [
    ...['key', 'version', 'index', 'value'],
  ])
  if (typeof key === 'string') {
    if (typeof version === 'number') return { key, version }
    if (typeof index === 'number') return { key, modRevision: index }
    if (typeof value === 'string') return { key, value: decode(value, encoding) }
  }
  throw new ValueError('a condition needs a "key", and its "version", "index" or "value"')
}

function parseOperation(item: unknown, encoding: Encoding): StoreOperation<Uint8Array> {
  const given = fieldsOf(item, 'an operation', ['get', 'put', 'value', 'delete'])
  const { get: read, put: key, value, delete: removed } = given
  if (typeof read === 'string') return { get: read }
  if (typeof removed === 'string') return { delete: removed }
  if (typeof removed === 'object') {
    const { prefix } = fieldsOf(removed, '"delete"', ['prefix'])
    if (typeof prefix === 'string') return { delete: { prefix } }
  }
  if (typeof key === 'string' && typeof value === 'string') {
    return { put: key, value: decode(value, encoding) }
  }
  throw new ValueError('an operation needs "get", "delete", or "put" and "value", with a text')
}

/** Returns the fields of an object that has no others. */
function fieldsOf(
  given: unknown,
  what: string,
  names: readonly string[],
): Readonly<Record<string, unknown>> {
  const isObject = typeof given === 'object' && given !== null && !Array.isArray(given)
  const unknown = isObject ? Object.keys(given).find((name) => !names.includes(name)) : undefined
  if (isObject && unknown === undefined) return given as Readonly<Record<string, unknown>>
  const found = unknown === undefined ? 'it is no object' : `it has "${unknown}"`
  throw new ValueError(`${what} may have ${names.map((name) => `"${name}"`).join(', ')}; ${found}`)
}

/*
 * Values as arguments and in the output: text, hexadecimal or base64. Values from standard input
 * are raw bytes, whatever the encoding.
 */

export type Encoding = 'text' | 'hex' | 'base64'

export const encodings: readonly Encoding[] = ['text', 'hex', 'base64']

/** An argument does not match its encoding, or the input is too long for a value. */
export class ValueError extends Error {
  readonly code = 'INVALID_VALUE'
  override readonly name = 'ValueError'
}

/** Reads a value: `-` stands for all of standard input, anything else is decoded. */
export function readValue(text: string, encoding: Encoding, input: Readable): Promise<Uint8Array> {
  return text === '-' ? readInput(input) : Promise.resolve(decode(text, encoding))
}

async function readInput(input: Readable): Promise<Uint8Array> {
  const pieces: Uint8Array[] = []
  let length = 0
  for await (const piece of input) {
    pieces.push(piece as Uint8Array)
    length += (piece as Uint8Array).length
    if (length > requestBytesMax) {
      throw new ValueError(
        `standard input is too long: a value may have at most ${requestBytesMax} bytes`,
      )
    }
  }
  return Buffer.concat(pieces)
}

function decode(text: string, encoding: Encoding): Uint8Array {
  if (encoding === 'text') return Buffer.from(text, 'utf8')
  const bytes = Buffer.from(text, encoding)
  // Buffer ignores characters that it cannot decode.
  const whole = encoding === 'hex' ? text.toLowerCase() : text.replace(/=+$/, '')
  if (bytes.toString(encoding).replace(/=+$/, '') === whole) return bytes
  throw new ValueError(`${JSON.stringify(text)} is not valid ${encoding}`)
}

/** Returns the raw bytes of the value, or the value in its encoding. */
export function encodeValue(value: Uint8Array, encoding: Encoding): Uint8Array {
  return encoding === 'text' ? value : Buffer.from(Buffer.from(value).toString(encoding))
}

/** Returns a value for JSON, which can only hold text. A value that is not text becomes base64. */
export function jsonValue(
  value: Uint8Array,
  encoding: Encoding,
): { readonly value: string; readonly encoding: Encoding } {
  const text = encoding === 'text' ? utf8Decode(value) : null
  if (text !== null) return { value: text, encoding }
  const shown = encoding === 'text' ? 'base64' : encoding
  return { value: Buffer.from(value).toString(shown), encoding: shown }
}

const named: Readonly<Record<string, string>> = { '\\': '\\\\', '\t': '\\t', '\n': '\\n' }

/** Formats a value in one line and column, without control characters. `printf %b` restores it. */
export function onOneLine(value: Uint8Array, encoding: Encoding): string {
  if (encoding !== 'text') return Buffer.from(value).toString(encoding)
  const text = utf8Decode(value)
  const escapedAs = (bytes: 'utf8' | 'latin1') => (character: string) => {
    return named[character] ?? Buffer.from(character, bytes).toString('hex').replace(/../g, '\\x$&')
  }
  if (text !== null) return printable(text.replaceAll('\\', '\\\\'), escapedAs('utf8'))
  const characters = Buffer.from(value).toString('latin1')
  return characters.replace(/[^ -~]|\\/g, escapedAs('latin1'))
}

/** Escapes the control characters of an output, except for its line feeds and tabs. */
export function forTerminal(output: Uint8Array | string): string {
  const text = Buffer.from(output).toString()
  return text.replace(/[^\t\n]+/g, (part) => printable(part))
}
