/** `npm run tool -- sqlite` in small sizes. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'
import { Program } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { root } from '../tidy/tree.ts'

beforeAll(async () => {
  await provideDriver()
  await promisify(execFile)(process.execPath, ['scripts/ready.mjs', '--tools'], { cwd: root })
}, 900_000)

test.each(['bank 10', 'drizzle 5', 'large 40 3000', 'backfill 3', 'restarts 1'])(
  '%s',
  { timeout: 400_000 },
  async (words) => {
    const command = [process.execPath, 'test/rigs/sqlite/main.js', ...words.split(' ')]
    const { status, stdout, stderr } = await new Program(command, {
      cwd: root,
      hasGroup: true,
    }).end(390_000)
    expect(status, stderr).toBe(0)
    expect(stdout).toMatch(/passed\n$/)
  },
)
