/** `kontiki explore`: searches all states of the core that are reachable within a small scope. */
import { wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { systemReason } from '@kontiki/server/internal/cli/errors.js'
import { Command, InvalidArgumentError, Option } from 'commander'
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import { readTextFile } from 'kontiki/internal/cluster/disk/index.js'
import {
  defaultScope,
  definitionOf,
  type Exploration,
  type NamedScope,
  namedScopes,
  replay,
  type Scope,
  type ScopeDefinition,
  search,
  stepsInTrace,
} from '../sim/index.ts'
import { exitStatus, formatBreach, formatReport, formatRow, verdictOn } from './explore-report.ts'

/**
 * The option for each bound: its flag, its description, its least and its largest value. A search
 * beyond the largest values would never finish.
 */
const scopeOptions: Readonly<Record<keyof Scope, readonly [string, string, number, number]>> = {
  servers: ['--servers', 'number of servers', 1, 5],
  terms: ['--terms', 'highest term', 1, 6],
  candidates: ['--candidates', 'number of servers that may start elections', 1, 5],
  entriesMax: ['--entries-max', 'maximum number of entries in one message; 0: no limit', 0, 1],
  commands: ['--commands', 'number of commands', 0, 6],
  offers: ['--offers', '1: commands come from followers, and their saves take time', 0, 1],
  crashes: ['--crashes', 'number of crashes, each with a restart', 0, 6],
  heartbeats: ['--heartbeats', 'number of heartbeats beyond the first of each leader', 0, 6],
  statesMax: ['--states-max', 'stop after this number of states', 1, 50_000_000],
}

interface Flags extends Scope {
  readonly scope?: readonly NamedScope[]
  readonly list?: boolean
  readonly replay?: string
  readonly json?: boolean
}

export function exploreCommand(): Command {
  const command = new Command('explore')
    .summary('search every state that a small cluster can reach')
    .description(
      'Searches every state that a small cluster can reach if messages are lost, repeated and ' +
        'reordered, and timeouts, commands and crashes happen at any moment. Checks the ' +
        'guarantees of Raft in each state. The search begins with empty logs, or in the ' +
        'prepared state of a named scope. Exit status: 0 if no guarantee is broken, 1 if one is ' +
        '(the steps are printed), 3 if the search stopped at --states-max or missed its subject.',
    )
  for (const [name, [flag, what, least, most]] of Object.entries(scopeOptions)) {
    const byDefault = defaultScope[name as keyof Scope]
    command.option(`${flag} <n>`, what, wholeNumber(least, most), byDefault)
  }
  const scopeHelp = 'named scopes, separated by commas: names, their first words, small or large'
  const bounds = Object.keys(scopeOptions).filter((name) => name !== 'statesMax')
  const replayHelp = 'perform the steps of a printed trace, instead of searching'
  return command
    .addOption(new Option('--scope <names>', scopeHelp).argParser(addScopes).conflicts(bounds))
    .addOption(new Option('--list', 'list the named scopes').conflicts(['replay', 'json']))
    .addOption(new Option('--replay <file>', replayHelp).conflicts('json'))
    .option('--json', 'print the result as JSON, one line for each scope')
    .action((flags: Flags) => {
      process.exitCode = run(command, flags)
    })
}

/** Parses one occurrence of `--scope`. */
function addScopes(text: string, earlier: readonly NamedScope[] = []): NamedScope[] {
  const added = text.split(',').flatMap((word) => scopesNamed(word.trim()))
  return [...new Set([...earlier, ...added])]
}

function scopesNamed(word: string): NamedScope[] {
  const scopes = namedScopes.filter(
    (scope) => word === scope.name || word === scope.name.split('-')[0] || word === sizeOf(scope),
  )
  if (scopes.length > 0) return scopes
  throw new InvalidArgumentError(`There is no scope "${printable(word)}"; --list shows them all.`)
}

function sizeOf({ isLarge }: NamedScope): string {
  return isLarge ? 'large' : 'small'
}

/** Returns the exit status. */
function run(command: Command, flags: Flags): number {
  const { scope: scopes, list, replay: file, json, ...bounds } = flags
  if (list) {
    for (const scope of scopes ?? namedScopes) {
      console.log(`${scope.name.padEnd(26)}${sizeOf(scope)}  ${scope.summary}`)
    }
    return exitStatus.holds
  }
  if (file !== undefined) {
    if (scopes !== undefined && scopes.length > 1) command.error('error: --replay needs one scope')
    return replayFile(command, scopes?.[0] ?? definitionOf(bounds), file)
  }
  if (scopes !== undefined) return searchNamedScopes(scopes, flags)
  const { result, seconds } = timedSearch(definitionOf(bounds), bounds.statesMax)
  console.log(
    json ? JSON.stringify({ scope: bounds, seconds, ...result }) : formatReport(result, seconds),
  )
  return verdictOn(result).status
}

/** Searches one scope after the other, and stops at the first broken guarantee. */
function searchNamedScopes(scopes: readonly NamedScope[], { statesMax, json }: Flags): number {
  const total = { states: 0, cpuSeconds: 0 }
  let status: number = exitStatus.holds
  for (const scope of scopes) {
    const { result, seconds, cpuSeconds } = timedSearch(scope, statesMax)
    const verdict = verdictOn(result, scope)
    const isBroken = verdict.status === exitStatus.broken
    if (json) {
      console.log(JSON.stringify({ scope: scope.name, seconds, ...result }))
    } else {
      console.log(formatRow(scope.name, result.states, cpuSeconds, verdict.text))
      if (isBroken || scopes.length === 1) printTrace(scope, result)
    }
    if (isBroken) return exitStatus.broken
    if (verdict.status !== exitStatus.holds) status = verdict.status
    total.states += result.states
    total.cpuSeconds += cpuSeconds
  }
  if (!json && scopes.length > 1) {
    const text = status === exitStatus.holds ? 'passed' : 'incomplete'
    console.log(formatRow(`${scopes.length} scopes`, total.states, total.cpuSeconds, text))
  }
  return status
}

function printTrace({ name }: NamedScope, { breach }: Exploration): void {
  if (breach === null) return
  const hint = `To replay, save this output and run: kontiki explore --scope ${name} --replay FILE`
  console.log(['', ...breach.trace, formatBreach(breach), '', hint].join('\n'))
}

interface TimedSearch {
  readonly result: Exploration
  readonly seconds: number
  readonly cpuSeconds: number
}

function timedSearch(scope: ScopeDefinition, statesMax: number): TimedSearch {
  const startedAt = performance.now()
  const cpuBefore = process.cpuUsage()
  const progress = process.stderr.isTTY ? showProgress : undefined
  const result = search(scope, { statesMax, progress })
  if (process.stderr.isTTY) process.stderr.write('\r\u001b[K')
  const { user, system } = process.cpuUsage(cpuBefore)
  const seconds = (performance.now() - startedAt) / 1000
  return { result, seconds, cpuSeconds: (user + system) / 1e6 }
}

function showProgress(states: number, depth: number): void {
  process.stderr.write(`\r${states.toLocaleString('en')} states, depth ${depth}`)
}

function replayFile(command: Command, scope: ScopeDefinition, file: string): number {
  let steps: string[]
  try {
    steps = stepsInTrace(readTextFile(file))
  } catch (error) {
    command.error(`error: ${printable(file)} cannot be read: ${systemReason(error)}`)
  }
  const { trace, breach, impossibleStep } = replay(scope, steps)
  if (breach === null && steps.length === 0) {
    command.error(`error: ${printable(file)} contains no numbered steps`)
  }
  console.log(trace.join('\n'))
  if (impossibleStep !== null) {
    console.log(`stopped      the next step is not possible: ${printable(impossibleStep)}`)
    console.log('             (a trace needs the --scope or the bounds of its search)')
    return exitStatus.incomplete
  }
  if (breach !== null) {
    console.log(formatBreach(breach))
    return exitStatus.broken
  }
  console.log(`replayed     ${counted(steps.length, 'step')}; no guarantee was broken`)
  return exitStatus.holds
}
