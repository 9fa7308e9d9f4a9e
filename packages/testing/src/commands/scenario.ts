/**
 * `kontiki scenario`: runs a scenario file and shows what the servers did after each paragraph of
 * commands. `kontiki experiment` shows the scenarios of this package in the same way.
 */
import { writeFileSync } from 'node:fs'
import { systemReason } from '@kontiki/server/internal/cli/errors.js'
import { outputWidth, type Paint, paintFor, wrapped } from '@kontiki/server/internal/cli/output.js'
import { Command } from 'commander'
import { readTextFile } from 'kontiki/internal/cluster/disk/index.js'
import { type Block, parseScenario, runScenario, type Scenario } from '../sim/index.ts'

export function scenarioCommand(): Command {
  return new Command('scenario')
    .description(
      'Runs a scenario: a text file with commands for a few servers, such as "servers 1 2 3", ' +
        '"timeout 1", "deliver" and "expect leader 1". Prints the commands, and below them what ' +
        'the servers did. Exit status: 0 if all expectations hold and the output is the recorded ' +
        'one, otherwise 1. See docs/internals/scenarios.md.',
    )
    .argument('<file>', 'the scenario file')
    .option('--update', 'record the output in the file, unless an expectation fails')
    .action((file: string, { update }: { readonly update?: true }) => {
      const { text, problem, failed } = performScenario(file)
      console.log(narrate({ file, text }, paintFor(process.stdout)).join('\n').trimEnd())
      if (update && !failed) {
        writeRecording(file, text)
        return
      }
      if (problem === null) return
      const remedy = failed ? '' : '; record it with --update'
      console.error(`kontiki scenario: ${problem}${remedy}`)
      process.exitCode = 1
    })
}

function writeRecording(file: string, text: string): void {
  try {
    writeFileSync(file, text)
  } catch (error) {
    throw new Error(`${file} cannot be written: ${systemReason(error)}`)
  }
  console.log(`\nrecorded in ${file}`)
}

export interface Scene {
  readonly file: string
  /** The text of the scenario, with the output of this run. */
  readonly text: string
  /** Why the scenario did not end as expected; null if it did. */
  readonly problem: string | null
}

/**
 * Runs the scenario at `path`; messages call it `file`. `failed` is true if a command or an
 * expectation failed, and false if only the recorded output differs.
 */
export function performScenario(
  path: string,
  file: string = path,
): Scene & { readonly failed: boolean } {
  const scenario = parseScenario(readScenario(path), file)
  if (scenario.blocks.every(({ steps }) => steps.length === 0)) {
    throw new Error(`${file} has no commands; see docs/internals/scenarios.md`)
  }
  const { text, failure } = runScenario(scenario)
  if (failure === null)
    return { file, text, problem: describeFirstDifference(scenario, text), failed: false }
  // Rerun without the recorded output, so that paragraphs that did not run show no stale output.
  const unrecorded = scenario.blocks.map((block) => ({ ...block, expected: null }))
  const upToFailure = runScenario({ ...scenario, blocks: unrecorded }).text
  return { file, text: upToFailure, problem: failure.message, failed: true }
}

function readScenario(path: string): string {
  try {
    return readTextFile(path)
  } catch (error) {
    throw new Error(`${path} cannot be read: ${systemReason(error)}`)
  }
}

/**
 * Describes the first difference between the recorded and the current output, or returns null. A
 * last paragraph without `----` has no recorded output yet.
 */
function describeFirstDifference({ file, text, blocks }: Scenario, now: string): string | null {
  const recorded = text.trimEnd()
  if (now.trimEnd() === recorded) return null
  if (blocks.at(-1)?.expected === null && now.startsWith(recorded)) return null
  const lines = recorded.split('\n')
  const current = now.split('\n')
  const differs = lines.findIndex((line, i) => line !== current[i])
  const line = differs === -1 ? lines.length : differs + 1
  return `${file}:${line}: the output differs from the recorded one`
}

/** Formats a scenario: its prose, its commands after `>`, and the results below each command. */
export function narrate({ file, text }: Pick<Scene, 'file' | 'text'>, paint: Paint): string[] {
  const { protocols, blocks } = parseScenario(text, file)
  return [
    paint('bold', file),
    ...blocks.flatMap((block) => [
      ...block.source.map((line) => sourceLine(line, paint)),
      ...(protocols.length === 1 ? singleColumn(block) : sideBySide(block, paint)),
    ]),
    '',
  ]
}

function sourceLine(line: string, paint: Paint): string {
  if (line === '') return ''
  if (line.startsWith('#')) return paint('italic', line.replace(/^# ?/, ''))
  return paint('dim', `> ${line}`)
}

const outputIndent = '    '

/** Indents the continuation lines of a long result, so that they start after the server's name. */
const hangingIndent = '     '

function singleColumn({ expected }: Block): string[] {
  return [...(expected?.values() ?? [])]
    .flat()
    .flatMap((line) => wrapped(`${outputIndent}${line}`, outputWidth, outputIndent + hangingIndent))
}

/** Shows ALPO and Raft in two columns of the same width. */
function sideBySide({ expected }: Block, paint: Paint): string[] {
  const between = '  |  '
  const width = Math.floor((outputWidth - outputIndent.length - between.length) / 2)
  const [left, right] = (['alpo', 'raft'] as const).map((protocol) =>
    (expected?.get(protocol) ?? []).flatMap((line) => wrapped(line, width, hangingIndent)),
  ) as [string[], string[]]
  if (left.length + right.length === 0) return []
  const row = (a: string, b: string): string =>
    `${outputIndent}${a.padEnd(width)}${between}${b}`.trimEnd()
  const rows = Array.from({ length: Math.max(left.length, right.length) }, (_, i) =>
    row(left[i] ?? '', right[i] ?? ''),
  )
  return [paint('bold', row('ALPO', 'Raft')), ...rows]
}
