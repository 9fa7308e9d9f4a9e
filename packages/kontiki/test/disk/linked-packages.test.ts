/** A lock does not disturb Node's resolution of linked packages, which pnpm and Next.js use. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { lockDirectory } from '../../src/cluster/disk/index.ts'

test('after a lock is released, a linked module resolves to its real path', async ({ skip }) => {
  skip(process.platform === 'win32', 'the lock is no socket file there, and Wine has no links')
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-linked-')))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  for (const name of ['real', 'data']) mkdirSync(join(folder, name))
  writeFileSync(join(folder, 'real/module.js'), '')
  symlinkSync(join(folder, 'real'), join(folder, 'link'))
  const { resolve } = createRequire(join(folder, 'main.js'))
  const real = resolve('./real/module.js')
  const lock = await lockDirectory(join(folder, 'data'))
  lock.release()
  expect(resolve('./link/module.js')).toBe(real)
})
