/** The packed files in a project that tests with Jest and Vitest, also under jsdom. */
import { execFile } from 'node:child_process'
import { copyFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { installWithAllFeatures } from '../harness/packed-project.ts'
import { freePorts } from '../harness/waiting.ts'

const patient = { timeout: 600_000 }
let project = ''

beforeAll(async () => {
  project = await installWithAllFeatures(join(import.meta.dirname, 'jest'))
  // Under this name, the repository's own test run would find the file.
  copyFileSync(join(project, 'vitest.check.mjs'), join(project, 'vitest.test.mjs'))
}, patient.timeout)

afterAll(() => rmSync(project, { recursive: true, force: true }))

async function node(...args: string[]): Promise<string> {
  const env = { PATH: process.env.PATH, UNUSED_ADDRESS: `127.0.0.1:${(await freePorts(1))[0]}` }
  return (await promisify(execFile)(process.execPath, args, { cwd: project, env })).stdout
}

const environments = ['node', 'jsdom']

test.each(environments)('Jest runs all features in %s', patient, async (env) => {
  const flags = ['jest.test.cjs', '--json', '--testTimeout', '25000', '--env', env]
  const report = JSON.parse(await node('node_modules/jest/bin/jest.js', ...flags))
  expect(report).toMatchObject({ numPassedTests: 13, numFailedTests: 0 })
})

test.each(environments)('Vitest runs the same tests in %s', patient, async (env) => {
  const flags = ['vitest.test.mjs', '--globals', '--testTimeout', '25000', '--environment', env]
  const report = await node('node_modules/vitest/vitest.mjs', 'run', ...flags, '--no-color')
  expect(report).toContain('12 passed (12)')
})

test('the CommonJS build ignores the mock timers of node:test', patient, async () => {
  const program = `
    const { openStore } = require('./node_modules/kontiki/packages/kontiki/dist/commonjs/index.cjs')
    setTimeout(() => process.exit(1), 60_000).unref()
    require('node:test').mock.timers.enable()
    openStore({ storage: 'memory' }).then(async (store) => {
      await store.ready()
      for (let n = 0; n < 20_000; n++) await store.get('key', { consistency: 'stale' })
      await store.close()
      console.log('closed')
    })`
  expect(await node('-e', program)).toBe('closed\n')
})

test("Node's require gets the same modules as import", patient, async () => {
  const same =
    "import('kontiki').then((one) => console.log(one.openStore === require('kontiki').openStore))"
  expect(await node('-e', same)).toBe('true\n')
})
