/** The built `kontiki/socket.io` finds its optional library in a bundle, and loads without it. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { build } from 'rolldown'
import { expect, onTestFinished, test } from 'vitest'
import { root } from '../tidy/tree.ts'

/** Bundles the entry into a folder without packages, and returns what `createAdapter` does. */
async function outcomeInBundle(format: 'cjs' | 'esm', external: string[] = []): Promise<string> {
  const cwd = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-bundle-')))
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true }))
  const name = format === 'cjs' ? 'adapter.cjs' : 'adapter.mjs'
  await build({
    input: join(root, 'packages/kontiki/dist/store/adapters/socket-io.js'),
    platform: 'node',
    external,
    output: { format, file: join(cwd, name), codeSplitting: false },
  })
  const program = `
    import { createAdapter } from './${name}'
    try {
      process.stdout.write(typeof createAdapter({ channel() {} }))
    } catch (error) {
      process.stdout.write(error.message)
    }`
  const args = ['--no-global-search-paths', '--input-type=module', '--eval', program]
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' })
  return stdout + stderr
}

test.each(['cjs', 'esm'] as const)('a bundle in the format %s has the library', async (format) => {
  expect(await outcomeInBundle(format)).toBe('function')
})

test('without the library, only createAdapter fails', async () => {
  const outcome = await outcomeInBundle('esm', ['socket.io-adapter'])
  expect(outcome).toMatch(/^kontiki\/socket.io needs socket.io-adapter 2.5.4 or later/)
})
