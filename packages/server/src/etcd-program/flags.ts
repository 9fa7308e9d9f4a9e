/**
 * `kontiki-etcd`: the command line of etcd. It takes etcd's flags and environment variables, and
 * runs the same server as `kontiki serve`. So it can replace the program `etcd` in scripts,
 * containers and tests. See docs/guide/etcd.md.
 */
import { parseSwitch, unquoted } from 'kontiki/internal/base/quantities.js'
import { userPath } from 'kontiki/internal/disk'
import { complain, reasonFor, systemReason } from '../cli/errors.ts'
import { etcdVersion } from '../etcd/index.ts'
import { version } from '../kontiki.ts'
import { logTo, ServerLog } from '../service/log.ts'
import { gatewayUsage, generalFlags, help, isKnown, isSwitch, switchOfGate } from './flag-table.ts'
import { addressOf, logOutputsFrom, settingsFrom, warnings } from './settings.ts'
import { startMember } from './start.ts'
import { isOn, listOf } from './tls.ts'

const program = 'kontiki-etcd'

/** Wrong usage, which ends the program with status 2. */
class UsageError extends Error {
  override readonly name = 'UsageError'
}

/** Runs the server. `args` are the flags. */
export async function main(args: readonly string[]): Promise<void> {
  process.on('uncaughtException', fail)
  try {
    if (args[0] === 'gateway') {
      if (args.includes('--help')) process.stdout.write(`Usage: ${gatewayUsage}\n`)
      else await (await import('./tcp-gateway.ts')).startGateway(args.slice(1))
      return
    }
    const flags = flagsFrom(args, process.env)
    if (parseSwitch(flags.get('version') ?? '') === true) {
      process.stdout.write(`etcd Version: ${etcdVersion}\nKontiki Version: ${version()}\n`)
    } else if (isOn(flags, 'help') || isOn(flags, 'h')) {
      process.stdout.write(help)
    } else {
      const path = flags.get('config-file')
      await (path ? startFromFile(path) : start(flags))
    }
  } catch (error) {
    fail(error)
  }
}

function fail(error: unknown): void {
  complain(program, reasonFor(error))
  if (error instanceof UsageError) complain(program, `see ${program} --help`)
  process.exit(error instanceof UsageError ? 2 : 1)
}

/** Adds file and line to an error that begins with a flag. */
async function startFromFile(path: string): Promise<void> {
  const flags = await flagsInFile(path)
  try {
    await start(flags)
  } catch (error) {
    const place = flags.places.get(/^--([\w-]+)/.exec(reasonFor(error))?.[1] ?? '')
    throw place === undefined ? error : new Error(`${place}: ${reasonFor(error).slice(2)}`)
  }
}

async function start(flags: ReadonlyMap<string, string>): Promise<void> {
  const settings = settingsFrom(flags)
  try {
    logTo(logOutputsFrom(flags))
  } catch (error) {
    throw new Error(`--log-outputs has a file that cannot be written: ${systemReason(error)}`)
  }
  const log = new ServerLog(settings.logFormat, settings.id, settings.logLevel)
  for (const line of warnings(flags)) log.write('warn', 'flags', line)
  const [url] = listOf(flags.get('initial-advertise-peer-urls') ?? '')
  const advertised = url === undefined ? null : addressOf('initial-advertise-peer-urls', url)
  await startMember(settings, advertised, flags)
}

/** Returns the given flags by their names. */
export function flagsFrom(
  args: readonly string[],
  environment: NodeJS.ProcessEnv,
): ReadonlyMap<string, string> {
  const given = [...variables(environment), ...parse(args)]
  return withGates(new Map(given.map(([name, value]) => [name, plainValue(name, value)])))
}

/** Replaces `--feature-gates` by its switches. Any other gate gets a name for its warning. */
function withGates<Flags extends Map<string, string>>(flags: Flags): Flags {
  for (const gate of listOf(flags.get('feature-gates'))) {
    const [name = '', value = ''] = gate.split('=').map((part) => part.trim())
    if (parseSwitch(value) === null || value === '') {
      throw new UsageError(`--feature-gates must have NAME=true or NAME=false; one is '${gate}'`)
    }
    flags.set(switchOfGate.get(name) ?? `feature-gates ${name}`, value)
  }
  return flags
}

/** Returns a value in the one form that the other functions expect. */
function plainValue(name: string, given: string): string {
  if (/-(dir|file)$/.test(name)) return userPath(given)
  const value = unquoted(given)
  if (/-(state|mode|format)$/.test(name)) return value.toLowerCase()
  if (!name.endsWith('-urls') && name !== 'initial-cluster') return value
  return value.replace(/\b(https?|unixs?):\/\//gi, (scheme) => scheme.toLowerCase())
}

function parse(args: readonly string[]): Map<string, string> {
  const flags = new Map<string, string>()
  for (let at = 0; at < args.length; at++) {
    const arg = args[at] as string
    if (arg === '--' && at === args.length - 1) break
    const match = /^--?([a-z][\w-]*)(?:=(.*))?$/s.exec(arg)
    if (match === null) throw new UsageError(`'${arg}' is not a flag`)
    const name = presentName(match[1] as string)
    if (!isKnown(name)) throw new UsageError(`unknown flag --${match[1]}`)
    let value = match[2] ?? (isSwitch(name) ? 'true' : undefined)
    if (value === undefined) {
      at += 1
      value = args[at]
    }
    if (value === undefined) throw new UsageError(`--${name} needs a value`)
    flags.set(name, value)
  }
  return flags
}

/** Many flags lost their beginning in version 3.6 of etcd, and one got an ending in 3.4. */
function presentName(name: string): string {
  return name.replace(/^experimental-/, '').replace(/^log-output$/, 'log-outputs')
}

/** Returns the flags in the environment. Those of other programs also begin with `ETCD_`. */
function variables(environment: NodeJS.ProcessEnv): Map<string, string> {
  const flags = new Map<string, string>()
  for (const [variable, value] of Object.entries(environment)) {
    if (!variable.startsWith('ETCD_') || value === undefined || value === '') continue
    const name = presentName(variable.slice('ETCD_'.length).toLowerCase().replaceAll('_', '-'))
    // Images set ETCD_VERSION, which is no request to print the version.
    if (isKnown(name) && !['version', 'help', 'h'].includes(name)) flags.set(name, value)
  }
  return flags
}

interface FlagsInFile extends ReadonlyMap<string, string> {
  /** `file:line` of each flag. */
  readonly places: ReadonlyMap<string, string>
}

/** Returns the flags in a configuration file. As in etcd, unknown names are no error. */
export async function flagsInFile(path: string): Promise<FlagsInFile> {
  const { readEtcdFile } = await import('./config-file.ts')
  const flags = Object.assign(new Map<string, string>(), { places: new Map<string, string>() })
  for (const { name: written, value, place, isMap } of readEtcdFile(path)) {
    const name = presentName(written)
    if (isMap && name in generalFlags) throw new Error(`${place}: ${name} must be a single value`)
    flags.set(name, plainValue(name, value))
    flags.places.set(name, place)
  }
  return withGates(flags)
}
