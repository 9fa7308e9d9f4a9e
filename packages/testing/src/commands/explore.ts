/** `kontiki explore`: searches all states of the core that are reachable within a small scope. */
import { wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { Command } from 'commander'
import { defaultScope, type Exploration, explore, type Scope } from '../sim/index.ts'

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

export function exploreCommand(): Command {
  const command = new Command('explore')
    .summary('search every state that a small cluster can reach')
    .description(
      'Searches every state that a small cluster can reach if messages are lost, repeated and ' +
        'reordered, and timeouts, commands and crashes happen at any moment. Checks the ' +
        'guarantees of Raft in each state. Exit status: 0 if none is broken, 1 if one is (the ' +
        'steps are printed), 3 if the search stopped at --states-max.',
    )
  for (const [name, [flag, what, least, most]] of Object.entries(scopeOptions)) {
    const byDefault = defaultScope[name as keyof Scope]
    command.option(`${flag} <n>`, what, wholeNumber(least, most), byDefault)
  }
  return command
    .option('--json', 'print the result as JSON')
    .action((options: Scope & { json?: boolean }) => {
      const { json, ...scope } = options
      const startedAt = performance.now()
      const result = explore(scope, process.stderr.isTTY ? showProgress : undefined)
      const seconds = (performance.now() - startedAt) / 1000
      if (process.stderr.isTTY) process.stderr.write('\r\u001b[K')
      console.log(
        json ? JSON.stringify({ scope, seconds, ...result }) : formatReport(result, seconds),
      )
      process.exitCode = exitStatusOf(result)
    })
}

function exitStatusOf({ breach, isExhausted }: Exploration): number {
  if (breach !== null) return 1
  return isExhausted ? 0 : 3
}

function showProgress(states: number, depth: number): void {
  process.stderr.write(`\r${states.toLocaleString('en')} states, depth ${depth}`)
}

function formatMissProbability({ missProbability }: Exploration): string {
  return missProbability.toExponential(0)
}

function formatReport(result: Exploration, seconds: number): string {
  const { states, transitions, depth, localStates, messages, breach } = result
  const number = (value: number) => value.toLocaleString('en')
  const lines = [
    `states       ${number(states)} of the cluster, from ${number(localStates)} of single servers`,
    `transitions  ${number(transitions)}, with ${number(messages)} distinct messages`,
    `depth        ${depth}`,
    `seconds      ${seconds.toFixed(1)}`,
  ]
  if (breach !== null) {
    lines.push(`broken       ${breach.invariant}: ${breach.detail}`, '', ...breach.way)
  } else if (result.isExhausted) {
    lines.push('exhausted    yes: every guarantee holds in every state of the scope')
    lines.push(
      `             (probability that a state was missed: below ${formatMissProbability(result)})`,
    )
  } else {
    lines.push('exhausted    no: stopped at --states-max; no guarantee was broken so far')
  }
  return lines.join('\n')
}
