/** The build fails if its patterns miss the compiled code that they must rewrite. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { root } from '../tidy/tree.ts'

const { copyRepository } = (await import(join(root, 'test/rigs/copy.mjs'))) as {
  copyRepository(folder: string, parts: readonly string[]): void
}

/** Builds a copy of the repository, as if the compiler had written one file differently. */
function buildWith(file: string, change: (code: string) => string) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'kontiki-build-')))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const configuration = ['package.json', 'tsconfig.json', 'tsconfig.base.json']
  copyRepository(folder, [...configuration, 'scripts', 'packages', 'course'])
  const stamp = join(folder, 'course/dist/.built')
  rmSync(stamp)
  writeFileSync(join(folder, file), change(readFileSync(join(folder, file), 'utf8')))
  // With `--dry`, the compiler keeps its earlier output.
  const args = [join(folder, 'scripts/build.mjs'), '--dry']
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  return { status, stderr, isBuilt: existsSync(stamp) }
}

test('a renamed variable fails the build, which names only the pattern that needs it', () => {
  const build = buildWith('packages/kontiki/compiled/store/open-store/open-store.js', (code) => {
    return code.replaceAll('moduleUrl', 'extensionUrl')
  })
  expect(build.stderr).toMatch(/match nothing:\n.*moduleUrl.* \(CommonJS\)\nAdapt/)
  expect(build).toMatchObject({ status: 1, isBuilt: false })
})

test('an import that keeps the name of a workspace fails the build', () => {
  const build = buildWith('packages/sqlite/dist/index.js', (code) => {
    return `${code}\nexport { openStore } from\n'kontiki';\n`
  })
  expect(build.stderr).toContain('index.js still imports kontiki by name')
  expect(build).toMatchObject({ status: 1, isBuilt: false })
})
