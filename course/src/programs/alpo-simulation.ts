/**
 * `kontiki sim --protocol alpo`: shows how ALPO breaks. For each breach it prints the first seed, a
 * short story of that run, and the scenario made from it. Unlike runs of Raft, these continue after
 * a breach, since the breaches are the purpose.
 */

import type { AlpoSimOptions, AlpoSimulation } from '@kontiki/testing/internal/commands/sim.js'
import type { Overrides } from '@kontiki/testing/sim'
import { counted } from 'kontiki/internal/base/counted.js'
import { type AlpoFinding, AlpoSurvey, alpoFaults, runAlpoSeed } from '../alpo-sim/index.ts'

/**
 * Runs seeds of ALPO. Returns true (status 0) if every guarantee held in every seed, as for Raft.
 * With `expectKnown`, returns true if exactly the three known breaches were found.
 */
function simulateAlpo(
  seeds: Iterable<number>,
  overrides: Overrides,
  { trace, json, expectKnown }: AlpoSimOptions,
): boolean {
  const survey = new AlpoSurvey()
  const startedAt = performance.now()
  const sink = trace === true && json === undefined ? (line: string) => console.log(line) : null
  for (const seed of seeds) {
    survey.add(runAlpoSeed(seed, overrides, sink))
    if (process.stderr.isTTY) process.stderr.write(`\r${counted(survey.seeds, 'seed')}`)
  }
  if (process.stderr.isTTY) process.stderr.write('\r\u001b[K')
  const seconds = (performance.now() - startedAt) / 1000
  const isGood = expectKnown === true ? survey.isAsKnown : survey.whole === survey.seeds
  if (json === true) console.log(JSON.stringify({ seconds, ...asJson(survey) }))
  else for (const line of linesOf(survey, seconds)) console.log(line)
  if (expectKnown === true && json === undefined) {
    console.log(isGood ? 'as expected: all three known errors, and no others' : 'NOT as expected')
  }
  return isGood
}

function asJson(survey: AlpoSurvey) {
  const { seeds, whole, clusterMs, events, elections, committed, unknown } = survey
  const findings = survey.findings.map(({ kind, ...finding }) => ({ name: kind.name, ...finding }))
  return { seeds, whole, clusterMs, events, elections, committed, findings, unknown }
}

function linesOf(survey: AlpoSurvey, seconds: number): string[] {
  const { seeds, whole, clusterMs, events, elections, committed, unknown } = survey
  const number = (value: number): string => value.toLocaleString('en')
  const lines = survey.findings.flatMap(linesOfFinding)
  for (const { seed, invariant, detail, replay } of unknown) {
    lines.push(`UNKNOWN: ${invariant}, seed ${seed}`, `  seen     ${detail}`)
    lines.push(`  replay   ${replay} --trace`, '')
  }
  lines.push(
    `seeds      ${number(seeds)}, in ${seconds.toFixed(1)} s; ${number(whole)} without a violation`,
    `simulated  ${(clusterMs / 3_600_000).toFixed(2)} cluster hours, ${number(events)} events, ` +
      `${number(elections)} elections, ${number(committed)} entries committed`,
  )
  return lines
}

function linesOfFinding(finding: AlpoFinding): string[] {
  const { kind, seeds, firstSeed, invariant, detail, atMs, replay, play, story } = finding
  const after = `after ${(atMs / 1000).toFixed(3)} s of simulated time`
  return [
    `${kind.name}: ${counted(seeds, 'seed')}, first ${firstSeed}`,
    `  what     ${kind.what}`,
    `  because  ${kind.reason}`,
    `  raft     ${kind.raft}`,
    `  seen     ${invariant}, ${after}: ${detail}`,
    `  replay   ${replay} --trace`,
    `  play     ${play}`,
    '',
    ...story.map((line) => `  ${line}`),
    '',
  ]
}

export const alpoSimulation: AlpoSimulation = { faults: alpoFaults, simulate: simulateAlpo }
