/**
 * `kontiki conformance`: tests an implementation of the course project, and reports the rules that
 * it breaks.
 */

import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { seedOption, wholeNumber } from '@kontiki/server/internal/cli/arguments.js'
import { type Paint, paintFor } from '@kontiki/server/internal/cli/output.js'
import { interruption } from '@kontiki/server/internal/cli/signals.js'
import type { FolderFlags } from '@kontiki/testing/internal/torture/index.js'
import { Command, InvalidArgumentError } from 'commander'
import { counted } from 'kontiki/internal/base/counted.js'
import { type Check, checks } from './checks.ts'
import { type ClusterResult, runCluster } from './cluster.ts'
import { Blame, Inconclusive, type Rule, readRules } from './rules.ts'
import { type Patience, Stage } from './stage.ts'

interface ConformanceFlags extends FolderFlags {
  readonly servers: number
  readonly seconds: number
  readonly only?: readonly Rule[]
  readonly patienceSeconds: number
  readonly quietMs: number
}

export function conformanceCommand(): Command {
  return new Command('conformance')
    .description(
      'Tests an implementation of the course project, in any language, by its messages and its ' +
        'log file. COMMAND is started as often as needed, with two more arguments: host:port, ' +
        'and the file that lists the servers. Exit status: 0 if no rule was violated, 1 if one ' +
        'was; each violation names its rule. See course/conformance.md.',
    )
    .usage('[options] -- COMMAND...')
    .argument('<command...>', 'the server and its arguments')
    .option('--only <rules>', 'run only the tests for these rules, and no cluster', rulesOf)
    .option(
      '--servers <number>',
      'number of servers in the cluster, 3 to 10',
      wholeNumber(3, 10),
      5,
    )
    .option(
      '--seconds <number>',
      'duration of the faults in the cluster; 0: no cluster',
      wholeNumber(0, 3600),
      5,
    )
    .addOption(seedOption())
    .option(
      '--patience-seconds <number>',
      'time limit for everything that must happen',
      wholeNumber(1, 600),
      5,
    )
    .option(
      '--quiet-ms <number>',
      'how long to watch that something does not happen; set it above the longest election timeout',
      wholeNumber(50, 600_000),
      400,
    )
    .option('--keep', 'keep the folder with the files of the servers')
    .option('--json', 'print the results as JSON')
    .action((words: readonly string[], given: ConformanceFlags) => judge(words, given))
}

function rulesOf(text: string): Rule[] {
  return text.split(',').map((word) => {
    // Rules that only a whole cluster can break have no checks of their own.
    if (checks.some(({ rule }) => rule === word)) return word as Rule
    const asked = [...readRules().keys()].filter((name) => checks.some(({ rule }) => rule === name))
    throw new InvalidArgumentError(
      `There is no test for ${word}; there are tests for ${asked.join(', ')}.`,
    )
  })
}

async function judge(command: readonly string[], given: ConformanceFlags): Promise<void> {
  const signal = interruption()
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-conformance-'))
  const paint = paintFor(process.stdout)
  try {
    const patienceMs = 1000 * given.patienceSeconds
    const asking: Asking = {
      ...{ command, folder, signal, patienceMs },
      quietMs: given.quietMs,
      asked: (check, verdict) => {
        if (!given.json) console.log(lineOf(check, verdict, paint))
      },
    }
    const verdicts = await askAll(chosen(given.only), asking)
    const hasCluster = given.only === undefined && given.seconds > 0
    const cluster = hasCluster
      ? await runCluster({ ...asking, ...given, folder: join(folder, 'cluster') })
      : null
    if (given.json) console.log(JSON.stringify({ command, verdicts, cluster: asJson(cluster) }))
    else {
      if (cluster !== null) for (const line of clusterLines(cluster, paint)) console.log(line)
      const kept = given.keep === true ? folder : null
      for (const line of summary(verdicts, cluster, kept)) console.log(line)
    }
    process.exitCode = blamedRules(verdicts, cluster).length === 0 ? 0 : 1
  } finally {
    if (given.keep !== true) await rm(folder, { recursive: true, force: true })
  }
}

function asJson(cluster: ClusterResult | null): object | null {
  if (cluster === null) return null
  const blames = cluster.blames.map(({ rule, message }) => ({ rule, what: message }))
  return { ...cluster, blames }
}

function clusterLines(cluster: ClusterResult, paint: Paint): string[] {
  const { servers, seed, commands, lines, suspensions, blames } = cluster
  const { datagrams, dropped, repeated, detours } = cluster
  return [
    '',
    `${counted(servers, 'server')}, seed ${seed}: ${counted(commands, 'command')}, ` +
      `${counted(suspensions, 'suspension')}, ${counted(lines, 'line')} in the log files;`,
    `${datagrams} datagrams, ${dropped} dropped, ${repeated} repeated, ${detours} overtaken`,
    ...blames.map(({ rule, message }) => `${paint('red', 'FAIL ')}  ${rule.padEnd(4)}${message}`),
  ]
}

function chosen(only: readonly Rule[] | undefined): Check[] {
  return checks.filter(({ rule }) => only === undefined || only.includes(rule))
}

function lineOf({ rule, name }: Check, { blame, undecided }: CheckVerdict, paint: Paint): string {
  if (blame !== null) {
    return `${paint('red', 'FAIL ')}  ${blame.rule.padEnd(4)}${name}\n           ${blame.what}`
  }
  const mark = undecided === null ? paint('green', 'ok   ') : '?    '
  const why = undecided === null ? '' : `\n           not decided: ${undecided}`
  return `${mark}  ${rule.padEnd(4)}${name}${why}`
}

function blamedRules(verdicts: readonly CheckVerdict[], cluster: ClusterResult | null): Rule[] {
  const asked = verdicts.flatMap(({ blame }) => blame?.rule ?? [])
  return [...new Set([...asked, ...(cluster?.blames ?? []).map(({ rule }) => rule)])].sort()
}

function summary(
  verdicts: readonly CheckVerdict[],
  cluster: ClusterResult | null,
  folder: string | null,
): string[] {
  const blamed = blamedRules(verdicts, cluster)
  const undecided = verdicts.filter((verdict) => verdict.undecided !== null).length
  const lines = ['', `${verdicts.length} tests, ${undecided} not decided`]
  const sentences = readRules()
  for (const rule of blamed) lines.push(`violated ${rule}: ${sentences.get(rule)}`)
  if (blamed.length === 0) lines.push('no rule was violated')
  if (folder !== null) lines.push(`all files are kept in ${folder}`)
  return lines
}

/* Running the checks, each with a newly started server. */

export interface CheckVerdict {
  readonly check: string
  /** Null if the server has passed. */
  readonly blame: { readonly rule: Rule; readonly what: string } | null
  /** Why the check had no result at its last attempt; null if it had one. */
  readonly undecided: string | null
}

interface Asking extends Patience {
  readonly command: readonly string[]
  readonly folder: string
  readonly signal: AbortSignal
  readonly asked: (check: Check, verdict: CheckVerdict) => void
}

/**
 * Maximum number of attempts. A check is repeated if the server did something allowed that spoiled
 * it.
 */
const triesMax = 8

/** Number of concurrent checks. With more, the servers would delay each other. */
const atOnce = 5

export async function askAll(checks: readonly Check[], asking: Asking): Promise<CheckVerdict[]> {
  const verdicts = new Map<Check, CheckVerdict>()
  const waiting = [...checks.entries()]
  const worker = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      asking.signal.throwIfAborted()
      const [place, check] = next
      const verdict = await ask(check, place, asking)
      verdicts.set(check, verdict)
      asking.asked(check, verdict)
    }
  }
  await Promise.all(Array.from({ length: atOnce }, worker))
  return checks.flatMap((check) => verdicts.get(check) ?? [])
}

/**
 * Runs a check until its result is clear. A failure must occur twice, since the machine may be slow
 * for a moment. If a pass follows a failure, the check runs a third time.
 */
async function ask(check: Check, place: number, asking: Asking): Promise<CheckVerdict> {
  const verdict = { check: check.name, blame: null, undecided: null }
  const blames: CheckVerdict['blame'][] = []
  let passes = 0
  let undecided = ''
  for (let tries = 1; tries <= triesMax; tries++) {
    asking.signal.throwIfAborted()
    const answer = await askOnce(check, join(asking.folder, `${place + 1}-${tries}`), asking)
    if (typeof answer === 'string') undecided = answer
    else if (answer !== null) blames.push(answer)
    else passes += 1
    if (blames.length === 2) return { ...verdict, blame: blames[1] as CheckVerdict['blame'] }
    if (passes > blames.length) return verdict
  }
  return { ...verdict, undecided }
}

/**
 * Runs a check once. Returns the failure, null for a pass, or a text with the reason if there is no
 * result.
 */
async function askOnce(
  check: Check,
  folder: string,
  asking: Asking,
): Promise<CheckVerdict['blame'] | string> {
  const stage = await Stage.open(check, asking.command, folder, asking)
  try {
    await check.run(stage)
    throwFault(stage)
    return null
  } catch (error) {
    if (error instanceof Inconclusive) return error.message
    if (!(error instanceof Blame)) throw error
    return blameFor(error, stage)
  } finally {
    await stage.close()
  }
}

/**
 * Throws if a datagram was invalid or the server has ended. That comes before the result of the
 * check.
 */
function throwFault(stage: Stage): void {
  const { peers, server } = stage
  for (const { fault } of peers) if (fault !== null) throw fault
  if (server.death !== null && stage.isListed)
    throw new Blame(stage.rule, 'received the messages of this test')
}

/**
 * Returns the failure. If the server has ended, that counts against the rule of the current check.
 */
function blameFor(error: Blame, { peers, server, rule, isListed }: Stage): CheckVerdict['blame'] {
  const fault = peers.find((peer) => peer.fault !== null)?.fault ?? error
  if (server.death === null || !isListed) return { rule: fault.rule, what: fault.message }
  return { rule, what: `${fault.message}, and has ended ${server.death}` }
}
