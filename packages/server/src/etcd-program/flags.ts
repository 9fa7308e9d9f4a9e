/**
 * `kontiki-etcd`: the command line of etcd. It takes etcd's flags and environment variables, and
 * runs the same server as `kontiki serve`. So it can replace the program `etcd` in scripts,
 * containers and tests. See docs/guide/etcd.md.
 */
import { parseSwitch, unquoted } from 'kontiki/internal/base/quantities.js'
import { userPath } from 'kontiki/internal/cluster/disk/index.js'
import { complain, reasonFor, systemReason } from '../cli/errors.ts'
import { etcdVersion } from '../etcd/index.ts'
import { version } from '../kontiki.ts'
import { logTo, ServerLog } from '../service/log.ts'
import {
  gatewayUsage,
  generalFlags,
  help,
  isInteger,
  isKnown,
  isSwitch,
  switchOfGate,
} from './flag-table.ts'
import { logOutputsFrom, settingsFrom, warnings } from './settings.ts'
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
      const unused = unusedInput(args, process.env)
      await (path ? startFromFile(path, unused) : start(flags, unused))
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

/** Starts from a configuration file. An error about a flag gets that flag's file and line. */
async function startFromFile(path: string, unused: readonly string[]): Promise<void> {
  const flags = await flagsInFile(path)
  try {
    const isEmpty = flags.size === 0
    await start(
      flags,
      isEmpty ? [...unused, `${path} has no settings; the defaults apply`] : unused,
    )
  } catch (error) {
    const place = flags.places.get(/^--([\w-]+)/.exec(reasonFor(error))?.[1] ?? '')
    throw place === undefined ? error : new Error(`${place}: ${reasonFor(error).slice(2)}`)
  }
}

async function start(flags: ReadonlyMap<string, string>, unused: readonly string[]): Promise<void> {
  const settings = settingsFrom(flags)
  try {
    logTo(logOutputsFrom(flags))
  } catch (error) {
    throw new Error(`--log-outputs has a file that cannot be written: ${systemReason(error)}`)
  }
  const log = new ServerLog(settings.logFormat, settings.id, settings.logLevel)
  for (const line of [...unused, ...warnings(flags)]) log.write('warn', 'flags', line)
  await startMember(settings, flags)
}

/** `ETCD_` variables that are not flags: container images and Kubernetes services set them. */
const foreignVariables = /^ETCD_(VERSION$|UNSUPPORTED_ARCH$|(\w+_)?(PORT|SERVICE)(_|$))/

/** Returns warnings about flags and variables that are ignored. The warnings show no values. */
export function unusedInput(args: readonly string[], environment: NodeJS.ProcessEnv): string[] {
  const [flags, known] = [parse(args), flagsInEnvironment(environment)]
  const all = Object.keys(environment).filter((variable) => {
    return variable.startsWith('ETCD_') && environment[variable] && !foreignVariables.test(variable)
  })
  const line = (problem: string, names: readonly string[]): string[] => {
    return names.length === 0 ? [] : [`${problem}: ${names.join(', ')}`]
  }
  if (flags.get('config-file') || known.get('config-file')) {
    const others = [...[...flags.keys()].map((name) => `--${name}`), ...all]
    const isOther = (name: string) => name !== '--config-file' && name !== 'ETCD_CONFIG_FILE'
    return line('ignored beside a configuration file', others.filter(isOther))
  }
  const unknown = all.filter((variable) => !known.has(flagOfVariable(variable)))
  const replaced = all.filter((variable) => {
    const name = flagOfVariable(variable)
    return flags.has(name) && flags.get(name) !== environment[variable]
  })
  return [...line('unknown variables', unknown), ...line('replaced by their flags', replaced)]
}

/** Returns the given flags by their names. */
export function flagsFrom(
  args: readonly string[],
  environment: NodeJS.ProcessEnv,
): ReadonlyMap<string, string> {
  const given = [...flagsInEnvironment(environment), ...parse(args)]
  return expandFeatureGates(
    new Map(given.map(([name, value]) => [name, normalizeValue(name, value)])),
  )
}

/** Expands `--feature-gates` into switches. An unknown gate is kept by name, for a warning. */
function expandFeatureGates<Flags extends Map<string, string>>(flags: Flags): Flags {
  for (const gate of listOf(flags.get('feature-gates'))) {
    const [name = '', value = ''] = gate.split('=').map((part) => part.trim())
    if (parseSwitch(value) === null || value === '') {
      throw new UsageError(`--feature-gates must have NAME=true or NAME=false; one is '${gate}'`)
    }
    flags.set(switchOfGate.get(name) ?? `feature-gates ${name}`, value)
  }
  return flags
}

/** Normalizes the value of a flag: quotes, paths, integers and upper case. */
function normalizeValue(name: string, given: string): string {
  if (/-(dir|file)$/.test(name)) return userPath(given)
  const value = unquoted(given)
  if (isInteger(name)) return normalizeGoInteger(value) ?? value
  if (/-(state|mode|format)$/.test(name)) return value.toLowerCase()
  if (!name.endsWith('-urls') && name !== 'initial-cluster') return value
  return value.replace(/\b(https?|unixs?):\/\//gi, (scheme) => scheme.toLowerCase())
}

/**
 * Converts a Go integer literal to decimal; null for other text. In Go and in etcd's YAML, `010` is
 * 8. Huge numbers, which operators use to turn a limit off, are capped at the largest safe integer.
 */
function normalizeGoInteger(text: string): string | null {
  const [, sign, digits] = /^([+-]?)(\d(?:_?[\da-fox])*)$/i.exec(text) ?? []
  const value = Number(digits?.replaceAll('_', '').replace(/^0(?=\d)/, '0o'))
  if (!Number.isInteger(value)) return null
  return `${(sign === '-' ? -1 : 1) * Math.min(value, Number.MAX_SAFE_INTEGER)}`
}

function parse(args: readonly string[]): Map<string, string> {
  const flags = new Map<string, string>()
  for (let at = 0; at < args.length; at++) {
    const arg = args[at] as string
    if (arg === '--' && at === args.length - 1) break
    const match = /^--?([a-z][\w.-]*)(?:=(.*))?$/s.exec(arg)
    if (match === null) throw new UsageError(`'${arg}' is not a flag`)
    const name = currentFlagName(match[1] as string)
    if (!isKnown(name)) throw new UsageError(`unknown flag --${match[1]}`)
    let value = match[2] ?? (isSwitch(name) ? 'true' : undefined)
    if (value === undefined) {
      at += 1
      value = args[at]
    }
    if (value === undefined) throw new UsageError(`--${name} needs a value`)
    // As in etcd, repeated `--feature-gates` are merged. For any other flag, the last value wins.
    const earlier = name === 'feature-gates' ? flags.get(name) : undefined
    flags.set(name, earlier === undefined ? value : `${unquoted(earlier)},${unquoted(value)}`)
  }
  return flags
}

/** Maps an old flag name to the current one: etcd 3.6 dropped `experimental-` from many flags. */
function currentFlagName(name: string): string {
  return name.replace(/^experimental-/, '').replace(/^log-output$/, 'log-outputs')
}

function flagOfVariable(variable: string): string {
  return currentFlagName(variable.slice('ETCD_'.length).toLowerCase().replaceAll('_', '-'))
}

/** Returns the flags that `ETCD_` variables set. Unknown variables are skipped. */
function flagsInEnvironment(environment: NodeJS.ProcessEnv): Map<string, string> {
  const flags = new Map<string, string>()
  for (const [variable, value] of Object.entries(environment)) {
    if (!variable.startsWith('ETCD_') || value === undefined || value === '') continue
    const name = flagOfVariable(variable)
    // Images set ETCD_VERSION, which is not a request to print the version.
    if (isKnown(name) && !['version', 'help', 'h'].includes(name)) flags.set(name, value)
  }
  return flags
}

interface FlagsInFile extends ReadonlyMap<string, string> {
  /** `file:line` of each flag. */
  readonly places: ReadonlyMap<string, string>
}

/** Returns the flags in a configuration file. As in etcd, unknown names are not an error. */
export async function flagsInFile(path: string): Promise<FlagsInFile> {
  const { readEtcdFile } = await import('./config-file.ts')
  const flags = Object.assign(new Map<string, string>(), { places: new Map<string, string>() })
  for (const { name: written, value, place, isMap } of readEtcdFile(path)) {
    const name = currentFlagName(written)
    if (isMap && name in generalFlags) throw new Error(`${place}: ${name} must be a single value`)
    flags.set(name, normalizeValue(name, value))
    flags.places.set(name, place)
  }
  return expandFeatureGates(flags)
}
