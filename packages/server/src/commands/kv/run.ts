/**
 * Runs one operation, from its options to the exit status: 0 if it was done, 1 if it failed, 3 if
 * the key is missing or not as expected. The message of a failure states whether anything may have
 * been changed.
 */
import { Command, Option } from 'commander'
import { bytesCodec, describeClientEvent, KontikiError, Store } from 'kontiki'
import { quoted } from 'kontiki/internal/api/settings/index.js'
import { StoreClient } from 'kontiki/internal/store/open-store/index.js'
import {
  accessSettings,
  addressList,
  type ClusterFlags,
  timeoutOption,
  withClusterOptions,
} from '../../cli/arguments.ts'
import { complain, reasonFor } from '../../cli/errors.ts'
import { printLines } from '../../cli/output.ts'
import { Interrupted, interruption } from '../../cli/signals.ts'
import { type Encoding, encodings, forTerminal } from './values.ts'

/** Time for about ten elections, in case the leader fails during the operation. */
const defaultTimeoutMs = 5000
const timeoutMaxMs = 60 * 60_000

/** Creates a `kv` subcommand with the shared options. `hasTimeout` adds `--timeout`. */
export function kvSubcommand(name: string, what: string, hasTimeout = true): Command {
  return storeSubcommand(name, what, hasTimeout && 'the operation')
    .addOption(
      new Option('--encoding <name>', 'encoding of values in arguments and in the output')
        .choices(encodings)
        .default('text'),
    )
    .option('--json', 'print one JSON object, also after a failure')
    .option('--verbose', 'log each step to standard error')
}

/** Creates a subcommand that connects to a store. `limited` is what its `--timeout` applies to. */
export function storeSubcommand(name: string, what: string, limited: string | false): Command {
  const command = withClusterOptions(new Command(name)).description(what)
  if (limited) {
    command.addOption(timeoutOption(`time limit for ${limited}`, defaultTimeoutMs, timeoutMaxMs))
  }
  return command
}

export interface KvSettings extends ClusterFlags {
  /** Undefined for an operation without a time limit. */
  readonly timeout?: number
  readonly encoding: Encoding
  readonly json?: true
  readonly verbose?: true
  readonly notJson?: true
}

/** The name and key of an operation, for messages. */
interface OperationLabel {
  readonly name: string
  readonly key: string
  readonly isChange: boolean
}

const mismatchExitStatus = 3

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
    ...accessSettings(settings),
    ...(settings.verbose ? { trace: (event) => printNotice(describeClientEvent(event)) } : {}),
  })
  const deadline = performance.now() + (settings.timeout ?? Number.POSITIVE_INFINITY)
  const context: OperationContext = {
    connection,
    store: new Store(connection, bytesCodec),
    encoding: settings.encoding,
    isJson: settings.json === true,
    allowsText: settings.notJson === true,
    signal,
    settings: () => ({ timeoutMs: Math.max(1, deadline - performance.now()), signal }),
  }
  try {
    printReply(settings, await operation(context))
  } catch (error) {
    process.exitCode = reportFailure(settings, { name, key, isChange }, error)
  } finally {
    await connection.close()
  }
}

function printReply(
  { json }: KvSettings,
  { output, json: object, complaint, status }: KvReply,
): void {
  if (json && object !== null) printLines([JSON.stringify(object)])
  else if (!json) process.stdout.write(process.stdout.isTTY ? forTerminal(output) : output)
  if (complaint !== null) printNotice(complaint)
  process.exitCode = status ?? (complaint === null ? 0 : mismatchExitStatus)
}

/**
 * Reports a failure of the cluster or the store, and returns the exit status. Rethrows other
 * errors.
 */
function reportFailure({ json }: KvSettings, naming: OperationLabel, error: unknown): number {
  const isKnown = error instanceof KontikiError || error instanceof NumberError
  if (!isKnown) throw error
  const { code, outcome } = error
  const message = withoutCallPrefix(reasonFor(error), naming.key)
  printNotice(`${naming.name} ${naming.key} failed${outcomeText(naming, outcome)}: ${message}`)
  if (json) printLines([JSON.stringify({ error: { code, outcome, message } })])
  return error.cause instanceof Interrupted ? error.cause.status : 1
}

/** Strips the prefix `call "key": ` from a library error, since the command prints both itself. */
function withoutCallPrefix(message: string, key: string): string {
  const subject = `${message.split(' ', 1)[0]} ${quoted(key)}: `
  return message.startsWith(subject) ? message.slice(subject.length) : message
}

function outcomeText({ isChange }: OperationLabel, outcome: KontikiError['outcome']): string {
  if (!isChange) return ''
  if (outcome === 'applied') return ' after it was applied'
  return outcome === 'notApplied'
    ? ', and nothing was changed'
    : ', and it is unknown whether it was or will be applied'
}

export function printNotice(line: string): void {
  complain('kontiki kv', line)
}

/** The result of an operation. */
export interface KvReply {
  /** For standard output: raw bytes, or lines. */
  readonly output: Uint8Array | string
  /** The output for `--json`; null if there is nothing to print. */
  readonly json: object | null
  /** The error text if a key is missing or not as expected (exit status 3); null on success. */
  readonly complaint: string | null
  /** Overrides the exit status, for example with that of a child program. */
  readonly status?: number
}

export interface OperationContext {
  readonly connection: StoreClient
  readonly store: Store<Uint8Array>
  readonly encoding: Encoding
  readonly isJson: boolean
  /** Whether a value that is not JSON may replace one that is. */
  readonly allowsText: boolean
  /** Aborts when the command is interrupted. */
  readonly signal: AbortSignal
  /** Returns the options for one request: the time that is left, and the signal. */
  readonly settings: () => { readonly timeoutMs: number; readonly signal: AbortSignal }
}

/** Thrown if `incr` finds a value that is not an integer, or the sum is out of range. */
export class NumberError extends Error {
  override readonly name = 'NumberError'
  readonly code: 'notANumber' | 'outOfRange'
  readonly outcome = 'notApplied'

  constructor(code: 'notANumber' | 'outOfRange', message: string) {
    super(message)
    this.code = code
  }
}

/** Returns the reply for a key or lease that does not exist. */
export function missingReply(what: string, json: object): KvReply {
  return { output: '', json, complaint: `${what} does not exist` }
}

export function successReply(output: Uint8Array | string, json: object): KvReply {
  return { output, json, complaint: null }
}
