/** Named scopes and replays of `kontiki explore`, from the command line. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'

function explore(...args: string[]) {
  return spawnSync(process.execPath, ['bin/kontiki.js', 'explore', ...args], { encoding: 'utf8' })
}

test('named scopes are reported with their states, and pass only if they are exhausted', () => {
  const scopes = ['--scope', 'course-election,lease-late-vote']
  const { status, stdout } = explore(...scopes)
  expect(stdout).toMatch(/^lease-late-vote +[\d,]+ states .* exhausted\n2 scopes .* passed$/m)
  expect(status).toBe(0)
  expect(explore(...scopes, '--states-max', '5').status).toBe(3)
})

test('the saved output of a violation can be replayed, also as PowerShell saves it', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-explore-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'trace.txt')
  const scope = ['--scope', 'course-repeated-answers']
  writeFileSync(file, `\ufeff${explore(...scope).stdout.replaceAll('\n', '\r\n')}`, 'utf16le')
  const { status, stdout } = explore(...scope, '--replay', file)
  expect(stdout).toMatch(/^broken +Committed entries are on a majority/m)
  expect(status).toBe(1)
  const withoutScope = explore('--replay', file)
  expect(withoutScope.stdout).toContain('a trace needs the --scope')
  expect(withoutScope.status).toBe(3)
})
