/** `npm run mutants -- --random N` refuses a mistake before it copies or runs anything. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { lockDirectory } from 'kontiki/internal/cluster/disk/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { runNode } from '../harness/running.ts'

function folderWith(name: string, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-experiment-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, name), text)
  return folder
}

async function refusalOf(...words: string[]): Promise<string> {
  const { status, stderr } = await runNode(['scripts/mutants/run.mjs', '--random', '1', ...words])
  expect(status).toBe(2)
  return stderr
}

test('a text that no source has in its path is refused', async () => {
  const folder = folderWith('mutants.json', '[{"file":"queues/space.ts"}]')
  expect(await refusalOf('--folder', folder, '--matching', '/qeue')).toContain('has /qeue in')
})

test('a folder that another run uses is refused', async () => {
  const folder = folderWith('mutants.json', '[]')
  const lock = await lockDirectory(folder)
  onTestFinished(() => lock.release())
  expect(await refusalOf('--folder', folder)).toContain('another run of mutants uses')
})

test('a folder with other content is refused, and stays as it is', async () => {
  const folder = folderWith('notes.txt', '')
  expect(await refusalOf('--folder', folder)).toContain('is not empty')
  expect(readdirSync(folder)).toEqual(['notes.txt'])
})

test('an unknown commit is refused with the message of git', async () => {
  expect(await refusalOf('--changed', 'no-such-commit')).toMatch(/^mutants: git: .+\n$/)
})
