/** What a command that fails leaves of a data directory. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createDirectory } from '../../src/commands/new-directory.ts'

test.for([
  { before: 'an empty directory', names: [] },
  { before: 'an incomplete directory', names: ['incomplete'] },
])('$before stays one after a failure', async ({ names }) => {
  const path = mkdtempSync(join(tmpdir(), 'kontiki-'))
  onTestFinished(() => rmSync(path, { recursive: true, force: true }))
  for (const name of names) writeFileSync(join(path, name), '')
  const write = () => Promise.reject(new Error('cannot read'))
  const creating = createDirectory({ path, flag: '--into', serverId: 'a' }, write)
  await expect(creating).rejects.toThrow('cannot read')
  expect(readdirSync(path).filter((name) => !name.startsWith('lock.'))).toEqual(names)
})
