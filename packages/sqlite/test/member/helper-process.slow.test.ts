/** Helper processes and threads among tools that use their channels, and during shortages. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { HelperProcess, helperEnvironment } from '../../src/member/helper-process.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const built = (path: string): string =>
  JSON.stringify(new URL(`../../dist/${path}`, import.meta.url))

/** Starts the real helper after some other code. */
function helperAfter(code: string): HelperProcess {
  const folder = newFolder()
  new Copy({}, folder)
  const file = join(folder, 'helper.mjs')
  writeFileSync(file, `${code}\nawait import(${built('bundled/helper-main.js')})`)
  const helper = new HelperProcess(pathToFileURL(file), [
    join(folder, '1.sqlite'),
    String(process.pid),
  ])
  onTestFinished(() => helper.kill())
  return helper
}

async function select(helper: HelperProcess, value: number): Promise<unknown> {
  const reply = await helper.run(['read', [`SELECT ${value}`, [], false, 1000], 1000])
  return 'value' in reply ? (reply.value as unknown[])[1] : reply
}

test('each job gets its own reply among foreign and repeated messages', async () => {
  const helper = helperAfter(`
    const send = process.send.bind(process)
    process.send = (own) => {
      for (const message of [null, 'text', { value: 0 }, own]) send(message)
      if (own.kontiki === 'reply') send(own)
      process.emit('message', { 'watch:import': [] })
    }`)
  const rows = await Promise.all([1, 2, 3].map((value) => select(helper, value)))
  expect(rows).toEqual([[[1]], [[2]], [[3]]])
})

test('a helper that aborts during its start is started again, and its job succeeds', async () => {
  const helper = helperAfter(`
    import { appendFileSync, statSync } from 'node:fs'
    const starts = process.argv[1] + '.starts'
    appendFileSync(starts, '.')
    if (statSync(starts).size < 3) process.kill(process.pid, 'SIGABRT')`)
  expect(await select(helper, 7)).toEqual([[7]])
})

test('a helper whose program cannot run fails its job', async () => {
  await expect(select(helperAfter('process.exit(1)'), 7)).rejects.toThrow('ended: 1')
})

test('an entry waits for no new helper during or after a slow query', async () => {
  const copy = new Copy()
  await copy.write('CREATE TABLE t (x)')
  const started = vi.fn()
  subscribe('child_process', started)
  onTestFinished(() => void unsubscribe('child_process', started))
  const endless = 'WITH n (i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n'
  const stopped = expect(copy.db.get(endless, [], { timeoutMs: 500 })).rejects.toThrow('stopped')
  // The query starts a helper of its own.
  await vi.waitFor(() => expect(started).toHaveBeenCalledOnce(), { timeout: 30_000, interval: 1 })
  started.mockClear()
  await copy.write("UPDATE t SET x = 1 WHERE x LIKE '%'")
  await stopped
  await copy.write("UPDATE t SET x = 2 WHERE x LIKE '%'")
  expect(started).not.toHaveBeenCalled()
})

test('a job that is aborted during the start leaves the helper to the next job', async () => {
  const helper = helperAfter('')
  const abort = new AbortController()
  const aborted = helper.run(['checkPages'], abort.signal)
  abort.abort(new Error('too late'))
  await expect(aborted).rejects.toThrow('too late')
  expect(await select(helper, 7)).toEqual([[7]])
})

test("a helper gets Yarn's loaders, and no other tool of the program", () => {
  const yarn = '--require "/my app/.pnp.cjs" --experimental-loader file:///app/.pnp.loader.mjs'
  const NODE_OPTIONS = `--inspect-brk -r agent ${yarn} --import tsx`
  const unused = { WATCH_REPORT_DEPENDENCIES: '1', NODE_EXTRA_CA_CERTS: 'ca.pem' }
  const env = helperEnvironment({ NODE_OPTIONS, ...unused, TZ: 'UTC' })
  expect(env).toEqual({ NODE_OPTIONS: yarn, TZ: 'UTC' })
})

/** Runs code with a database `db`, and resolves with its `result`. Each thread sends noise. */
async function resultOf(command: string[], thread: boolean, code: string): Promise<unknown> {
  const cwd = newFolder()
  const noise = `const { parentPort } = require('node:worker_threads')
    for (const message of [null, {}, ['closed']]) parentPort?.postMessage(message)
    process.on('worker', (worker) => worker.postMessage('hello'))`
  const app = `import { openDatabase } from ${built('index.js')}
    const migrations = [\`CREATE TABLE t (n); WITH RECURSIVE c(x) AS
      (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 20000) INSERT INTO t SELECT x FROM c\`]
    const db = await openDatabase({ dataDir: 'd', migrations, thread: ${thread}, timeoutMs: 60000 })
    ${code}
    await db.close()
    console.log('result', JSON.stringify(result))`
  writeFileSync(join(cwd, 'noise.cjs'), noise)
  writeFileSync(join(cwd, 'app.mjs'), app)
  const env = { NODE_OPTIONS: '--require ./noise.cjs' }
  const program = new Program([...command, 'app.mjs'], { cwd, env, hasGroup: true })
  onTestFinished(async () => void (await program.kill()))
  const [, result] = await program.shows(/result (.*)\n|Failed running/)
  return result === undefined ? program.stderr : JSON.parse(result)
}

test.each([false, true])('queries get their own rows under --watch, thread: %s', async (thread) => {
  const code = `const result = []
    const sql = 'SELECT n FROM t WHERE n = ? AND instr(n, n)'
    for (const n of [1, 2, 3, 4]) result.push((await db.get(sql, [n])).n)`
  expect(await resultOf([process.execPath, '--watch'], thread, code)).toEqual([1, 2, 3, 4])
})

test('a write waits while no descriptor is free for a new helper', async () => {
  const code = `import { subscribe } from 'node:diagnostics_channel'
    import { closeSync, openSync } from 'node:fs'
    let starts = 0
    const held = []
    subscribe('child_process', () => ++starts === 12 && held.forEach((one) => closeSync(one)))
    try {
      for (;;) held.push(openSync('/dev/null'))
    } catch {}
    const reads = [1, 2, 3, 4].map(() => db.get('SELECT count(n) FROM t'))
    const [{ changes }] = await Promise.all([db.run('UPDATE t SET n = n + 1'), ...reads])
    const result = [changes, starts >= 12]`
  const limited = ['sh', '-c', 'ulimit -n 256; exec "$0" "$1"', process.execPath]
  expect(await resultOf(limited, false, code)).toEqual([20000, true])
})
