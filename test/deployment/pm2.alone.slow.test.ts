/** A program with `openStore` under the real pm2, which is installed from pm2/ if it is missing. */
import { execFile } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { get } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { connectStore } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { Program } from '../harness/running.ts'
import { wantsAllCases } from '../harness/sample.ts'
import { freePorts, waitFor } from '../harness/waiting.ts'

const home = join(import.meta.dirname, 'pm2')
const pm2 = join(home, 'node_modules/pm2/bin/pm2')

function visit(port: number): Promise<{ pid: number; revision: number }> {
  return new Promise((resolve, reject) => {
    // Longer than the store's timeout, so that only a lost request reaches it.
    const signal = AbortSignal.timeout(90_000)
    get({ host: '127.0.0.1', port, agent: false, signal }, (response) => {
      resolve(json(response) as never)
    }).on('error', reject)
  })
}

async function start() {
  if (!existsSync(pm2)) {
    const env = { ...process.env, npm_config_local_prefix: undefined }
    await promisify(execFile)('npm', ['ci', '--ignore-scripts'], { cwd: home, env })
  }
  const cwd = mkdtempSync(join(tmpdir(), 'kontiki-pm2-'))
  const [port = 0, storePort] = await freePorts(2)
  const servers = { a: `127.0.0.1:${storePort}` }
  const env = {
    PORT: String(port),
    STORE: JSON.stringify({
      id: 'a',
      servers,
      dataDir: 'data',
      bootstrap: true,
      timeoutMs: 60_000,
    }),
    PM2_HOME: join(cwd, 'pm2'),
    // Without these, pm2 contacts the servers of its makers.
    PM2_DISCRETE_MODE: 'true',
    PM2_DISABLE_VERSION_CHECK: 'true',
    PM2_NO_INTERACTION: 'true',
    PM2_AGENT_ONLINE: 'true',
  }
  const run = (args: string, ...more: string[]) => {
    return new Program([process.execPath, pm2, ...args.split(' '), ...more], {
      cwd,
      env,
      hasGroup: true,
    })
  }
  const options = '-i 4 --wait-ready --listen-timeout 60000 --kill-timeout 60000 --no-pmx'
  // Without a daemon, the workers are in the process group that ends with the test.
  const manager = run(`start --no-daemon ${options}`, join(home, 'service.mjs'))
  onTestFinished(async () => {
    await manager.kill()
    rmSync(cwd, { recursive: true, force: true, maxRetries: 5 })
  })
  const pids = new Set<number>()
  await waitFor('four workers', async () => pids.add((await visit(port)).pid).size === 4)
  return { cwd, port, servers, run, manager }
}

const reloads = wantsAllCases ? 10 : 3

test('reloads of four workers fail no request, and each cron time has one run', async () => {
  const { cwd, port, servers, run, manager } = await start()
  const store = connectStore({ servers, timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  const before = (await store.get('visits'))?.version ?? 0
  const answers: { pid: number; revision: number }[] = []
  const failures: unknown[] = []
  const stalls: { from: number; to: number }[] = []
  const textOf = (name: string) =>
    existsSync(join(cwd, name)) ? readFileSync(join(cwd, name), 'utf8') : ''
  const timesIn = (name: string) => textOf(name).split('\n').slice(0, -1).map(Number)
  let isOver = false
  const visitors = [1, 2, 3].map(async () => {
    while (!isOver) {
      const from = Date.now()
      await visit(port).then(
        (answer) => answers.push(answer),
        (error) => failures.push(error),
      )
      if (Date.now() - from > 1000) stalls.push({ from, to: Date.now() })
      await delay(20)
    }
  })
  try {
    for (let reload = 0; reload < reloads; reload++) {
      expect(await run('reload service').ended).toMatchObject({ status: 0 })
    }
    await waitFor(
      'answers of all workers',
      () => new Set(answers.slice(-40).map(({ pid }) => pid)).size === 4,
    )
    await waitFor('two runs', () => timesIn('runs.txt').length > 1)
  } finally {
    isOver = true
    await Promise.all(visitors)
  }
  expect(failures, manager.stdout.slice(-3000)).toEqual([])
  expect((await store.get('visits'))?.version).toBe(before + answers.length)
  expect(textOf('closed.txt')).toHaveLength(4 * reloads)
  const [runs, missed] = [timesIn('runs.txt'), timesIn('missed.txt')]
  expect(textOf('errors.txt')).toBe('')
  const times = [...runs, ...missed].sort((one, other) => one - other)
  expect(times).toEqual(times.map((_, at) => (times[0] as number) + 5000 * at))
  // On a busy machine, a takeover can outlast a cron time. Requests then wait for the store too.
  const isStalled = (time: number) => stalls.some(({ from, to }) => from < time + 5000 && time < to)
  expect(missed.filter((time) => !isStalled(time))).toEqual([])
}, 600_000)
