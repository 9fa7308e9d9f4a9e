/** Which stages `.ci/run` runs, and how it judges their results. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { requireLinux } from '../harness/systems.ts'
import { root } from '../tidy/tree.ts'

const script = readFileSync(join(root, '.ci/run'), 'utf8')
const skipped = 77

function stagesFor(purpose: string): string[] {
  const [, list = ''] = new RegExp(`^for_${purpose}=\\(([^)]*)\\)`, 'm').exec(script) ?? []
  return list.trim().split(/\s+/)
}

/**
 * Runs stages whose only work is a call of npm, which prints the output and ends with the status.
 * The script takes its Node for version 24.
 */
function runWithStatus(status: number, stages: string[], output = '') {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-stages-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const npm = `#!/bin/sh\necho '${output}'\nexit ${status}\n`
  writeFileSync(join(folder, 'npm'), npm, { mode: 0o755 })
  writeFileSync(join(folder, 'node'), '#!/bin/sh\necho v24.0.0\n', { mode: 0o755 })
  const env = { ...process.env, PATH: `${folder}${delimiter}${process.env.PATH}` }
  return spawnSync(join(root, '.ci/run'), stages, { env, encoding: 'utf8' })
}

test.for([
  { stages: ['lint'], status: 0, result: 'ok', exit: 0 },
  { stages: ['lint'], status: 1, result: 'FAILED', exit: 1 },
  { stages: ['lint'], status: skipped, result: 'skipped', exit: 0 },
  { stages: ['lint', 'pods'], status: 0, result: 'ok', exit: 0 },
  { stages: ['pods'], status: skipped, result: 'skipped', exit: 1 },
  { stages: ['lint', 'docs'], status: skipped, result: 'skipped', exit: 1 },
])('$stages with the result $result exits with $exit', (row, context) => {
  requireLinux(context, 'bash')
  const { status, stdout } = runWithStatus(row.status, row.stages)
  expect(stdout).toMatch(new RegExp(`^${row.stages[0]} +\\d+ s  ${row.result}$`, 'm'))
  expect(status).toBe(row.exit)
})

test.for([
  { stage: 'fast', reason: 'zsh is not installed', result: 'ok', exit: 0 },
  { stage: 'more-slow', reason: 'zsh is not installed', result: 'skipped', exit: 1 },
  { stage: 'more-slow', reason: 'the service needs Node 24', result: 'ok', exit: 0 },
])('$stage is $result if it skips a test because $reason', (row, context) => {
  requireLinux(context, 'bash')
  const { status, stdout } = runWithStatus(0, [row.stage], `skipped: a test (${row.reason})`)
  expect(stdout).toMatch(new RegExp(`^${row.stage} +\\d+ s  ${row.result}$`, 'm'))
  expect(status).toBe(row.exit)
})

test.for(['release', 'platforms'])('%s refuses at once to run on Node 24', (command, context) => {
  requireLinux(context, 'bash')
  const { status, stdout, stderr } = runWithStatus(0, [command])
  expect([status, stdout]).toEqual([2, ''])
  expect(stderr).toContain(`start '${command}' with Node 20`)
})

test.for(['node24', 'more-node24', 'new-driver'])('the stage %s uses Node 24', (stage) => {
  const [, body] = new RegExp(`^stage_${stage}\\(\\) \\{([^]*?)\\}$`, 'm').exec(script) ?? []
  expect(body).toContain('with_node24 ')
})

test('a release and its platforms have all stages, except the samples of slow tests', () => {
  const defined = [...script.matchAll(/^stage_([\w-]+)\(\)/gm)].map(([, name]) => name as string)
  const covered = [...stagesFor('releases'), ...stagesFor('platforms')]
  expect(defined.filter((stage) => !covered.includes(stage))).toEqual(['slow', 'samples', 'node24'])
})
