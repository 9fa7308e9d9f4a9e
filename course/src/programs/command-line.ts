/**
 * The command lines, diagnostics and exit statuses of `raftserver` and `raftclient`. Each
 * diagnostic is one line on standard error, after the program's name. Status 1 is a failure, status
 * 2 wrong usage.
 */
import { type ParseArgsConfig, parseArgs } from 'node:util'
import { complain, reasonFor } from '@kontiki/server/internal/cli/errors.js'
import { parseDuration, parseSize, parseWholeNumber } from 'kontiki/internal/base/quantities.js'
import {
  parseAddress,
  type ServerAddress,
  ServerListError,
} from 'kontiki/internal/base/server-address.js'
import { datagramBytesLeast, datagramBytesMost, defaultDatagramBytesMax } from '../server/index.ts'

/** The program was called with wrong arguments. */
export class UsageError extends Error {
  override readonly name = 'UsageError'
  readonly code = 'USAGE'
}

const usageStatus = 2

/**
 * Runs a program until it ends or fails. An uncaught exception also ends the process: it is a bug
 * in Kontiki, and continuing after it could do more damage.
 */
export async function runProgram(
  name: string,
  usage: string,
  program: () => Promise<void>,
): Promise<void> {
  const fail = (error: unknown): void => {
    complain(name, reasonFor(error))
    if (error instanceof UsageError) complain(name, `usage: ${usage}`)
    process.exit(error instanceof UsageError ? usageStatus : 1)
  }
  process.on('uncaughtException', fail)
  // The reader of our output may close its end. The program continues: a server has other work.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {})
  try {
    await program()
  } catch (error) {
    fail(error)
  }
}

/** Parses options and other arguments. Throws {@link UsageError}. */
export function parseWords<Options extends NonNullable<ParseArgsConfig['options']>>(
  args: readonly string[],
  options: Options,
): ReturnType<typeof parseArgs<{ args: string[]; allowPositionals: true; options: Options }>> {
  try {
    return parseArgs({ args: [...args], allowPositionals: true, options })
  } catch (error) {
    throw new UsageError((error as Error).message.replace(/\. .*$/s, ''))
  }
}

/** Parses the argument `host:port`. Throws {@link UsageError}. */
export function addressArgument(text: string): ServerAddress {
  try {
    return parseAddress(text.trim())
  } catch (error) {
    if (error instanceof ServerListError) throw new UsageError(error.message)
    throw error
  }
}

/** The end of an option's name is its unit. */
function parserOf(option: string): (text: string) => number | null {
  if (option.endsWith('-ms')) return (text) => parseDuration(text, 1)
  return option.endsWith('-bytes') ? parseSize : parseWholeNumber
}

/** Parses the value of `--option`. Throws {@link UsageError}. */
export function wholeNumber<Name extends string>(
  values: { readonly [Option in NoInfer<Name>]?: string | undefined },
  option: Name,
  byDefault: number,
  [least, most]: readonly [number, number],
): number {
  const text = values[option]
  if (text === undefined) return byDefault
  const value = parserOf(option)(text) ?? Number.NaN
  if (Number.isInteger(value) && value >= least && value <= most) return value
  throw new UsageError(`--${option} must be a whole number from ${least} to ${most}; it is ${text}`)
}

/** Parses `--datagram-bytes`, which servers and clients share. */
export function datagramBytes(values: { readonly 'datagram-bytes'?: string | undefined }): number {
  const range = [datagramBytesLeast, datagramBytesMost] as const
  return wholeNumber(values, 'datagram-bytes', defaultDatagramBytesMax, range)
}
