/** `scripts/test.mjs` builds only for tests that need it, and never reports on an old build. */
import { spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { readText, root } from '../tidy/tree.ts'

const copied = [
  ...['scripts/test.mjs', 'scripts/help.mjs', 'scripts/needs-build.ts'],
  ...['test/harness/typescript.mjs', 'test/harness/typescript-hooks.mjs'],
  'test/harness/started-programs.setup.ts',
]

/** A project whose build is out of date: it has the value "old", and a build writes "new". */
const project = {
  'package.json': '{ "type": "module" }',
  'vitest.config.ts': `export default {
    test: { setupFiles: ['test/harness/started-programs.setup.ts'] },
  }`,
  'scripts/build.mjs': '',
  'scripts/ready.mjs': `import { existsSync, writeFileSync } from 'node:fs'
    if (!existsSync('course/dist/.built')) {
      writeFileSync('course/dist/value', 'new')
      writeFileSync('course/dist/.built', '')
    }`,
  'course/dist/value': 'old',
  'course/src/value.ts': "export const value = () => 'new'",
  'course/src/child.ts': `import { execFile } from 'node:child_process'
    export const value = () => new Promise((resolve) => {
      const code = "fs.readFileSync('course/dist/value', 'utf8')"
      execFile(process.execPath, ['-p', code], (_, output) => resolve(output.trim()))
    })`,
  'test/helper.ts': `import { readFileSync } from 'node:fs'
    export const value = () => readFileSync('course/dist/value', 'utf8')`,
}

/** Runs one test, which expects a value from the function `value` of a module. */
function runTest(module: string, expected: string) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'kontiki-rebuild-'))
  onTestFinished(() => fs.rmSync(folder, { recursive: true }))
  const files = {
    ...Object.fromEntries(copied.map((path) => [path, readText(path)])),
    ...project,
    'test/value.test.ts': `import { expect, test } from 'vitest'
      import { value } from '${module}'
      test('the value', async () => expect(await value()).toBe('${expected}'))`,
  }
  for (const [path, text] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, path)), { recursive: true })
    fs.writeFileSync(join(folder, path), text)
  }
  fs.symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const options = { cwd: folder, encoding: 'utf8' } as const
  const { status, stdout } = spawnSync(process.execPath, ['scripts/test.mjs'], options)
  return {
    status,
    runs: stdout.match(/Test Files/g)?.length,
    hasBuilt: fs.existsSync(join(folder, 'course/dist/.built')),
  }
}

test('a test of the sources runs without a build', () => {
  expect(runTest('../course/src/value.ts', 'new')).toEqual({ status: 0, runs: 1, hasBuilt: false })
})

test('a test whose helper reads the build runs after a build', () => {
  expect(runTest('./helper.ts', 'new')).toEqual({ status: 0, runs: 1, hasBuilt: true })
})

test.for([
  { expected: 'new', status: 0 },
  { expected: 'old', status: 1 },
])('if the sources start a program, a second run decides: $expected', ({ expected, status }) => {
  expect(runTest('../course/src/child.ts', expected)).toEqual({ status, runs: 2, hasBuilt: true })
})
