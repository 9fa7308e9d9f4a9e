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

/** Runs stages whose only work is a call of npm, which ends at once with the given status. */
function runWithStatus(status: number, stages: string[]) {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-stages-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'npm'), `#!/bin/sh\nexit ${status}\n`, { mode: 0o755 })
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

test('a release and its platforms have all stages, except the samples of slow tests', () => {
  const defined = [...script.matchAll(/^stage_([\w-]+)\(\)/gm)].map(([, name]) => name as string)
  const covered = [...stagesFor('releases'), ...stagesFor('platforms')]
  expect(defined.filter((stage) => !covered.includes(stage))).toEqual(['slow', 'samples', 'node24'])
})
