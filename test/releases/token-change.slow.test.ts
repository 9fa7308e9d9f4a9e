/** Follows the steps for a weak token of the SQL port, from a server of the last release. */
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Program, Workplace } from '../harness/running.ts'
import { execute, urlOf } from '../harness/sql-requests.ts'
import { freePorts } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { installRelease, lastRelease } from './libraries.ts'

beforeAll(provideDriver, 900_000)

/** Puts the release's program beside the helper processes of its library, which a bundle lacks. */
function installProgram(): string {
  const file = join(installRelease(), 'packages/sqlite/dist/member/program.js')
  writeFileSync(file, gunzipSync(readFileSync(join(import.meta.dirname, `${lastRelease}.mjs.gz`))))
  return file
}

async function stop(server: Program): Promise<void> {
  server.signal('SIGTERM')
  await server.ended
}

test('a weak token is replaced, and the rows are kept', async () => {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const [weak, good] = ['changeme', randomBytes(16).toString('base64')]
  const own = ['--id=a', `--servers=a=127.0.0.1:${await freePorts(1)}`, '--bootstrap']
  const args = ['serve', ...own, '--data-dir=data', '--etcd-listen=off', '--sql-listen=0']
  const env = { TMPDIR: workplace.folder, KONTIKI_AUTH_TOKEN: weak }

  const command = [process.execPath, installProgram(), ...args, '--insecure']
  const last = new Program(command, { cwd: workplace.folder, env })
  await execute(await urlOf(last), "CREATE TABLE notes AS SELECT 'before' AS text", weak)
  await stop(last)
  expect((await workplace.run(args, '', env)).stderr).toContain('is easy to guess')

  const both = workplace.start([...args, '--insecure'], { ...env, KONTIKI_SECOND_AUTH_TOKEN: good })
  for (const token of [weak, good]) {
    await execute(await urlOf(both), "INSERT INTO notes VALUES ('during')", token)
  }
  await stop(both)

  const url = await urlOf(workplace.start(args, { KONTIKI_AUTH_TOKEN: good }))
  const query = 'SELECT text FROM notes'
  expect(await execute(url, query, good)).toEqual(['before', 'during', 'during'])
  await expect(execute(url, query, weak)).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
})
